//! The calls into kernel32 and advapi32 that the standard library does not offer.
#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::os::windows::fs::OpenOptionsExt as _;
use std::os::windows::io::{AsRawHandle as _, HandleOrInvalid, OwnedHandle, RawHandle};
use std::path::Path;
use std::time::Duration;

const FILE_READ_ATTRIBUTES: u32 = 0x80;
const FILE_FLAG_OPEN_REPARSE_POINT: u32 = 0x0020_0000;
const FILE_SHARE_ALL: u32 = 0x7;
const WRITE_DAC: u32 = 0x0004_0000;
const DACL_SECURITY_INFORMATION: u32 = 0x4;
const CLASS_FILE_BASIC_INFO: i32 = 0;

/// `FILE_BASIC_INFO`
#[derive(Default)]
#[repr(C)]
struct BasicInfo {
    creation_time: i64,
    last_access_time: i64,
    last_write_time: i64,
    change_time: i64,
    attributes: u32,
}

#[link(name = "kernel32")]
unsafe extern "system" {
    fn GetFileInformationByHandleEx(file: RawHandle, class: i32, info: *mut BasicInfo, size: u32) -> i32;
    safe fn GetTickCount64() -> u64;
    fn ReOpenFile(file: RawHandle, access: u32, share: u32, flags: u32) -> HandleOrInvalid;
}

#[link(name = "advapi32")]
unsafe extern "system" {
    fn GetKernelObjectSecurity(
        file: RawHandle,
        parts: u32,
        descriptor: *mut u32,
        size: u32,
        needed: *mut u32,
    ) -> i32;
    fn SetKernelObjectSecurity(file: RawHandle, parts: u32, descriptor: *const u32) -> i32;
}

/// The time since the system started.
pub fn uptime() -> Duration {
    Duration::from_millis(GetTickCount64())
}

/// When a file's content or metadata last changed. Another program's lock does not prevent this call.
pub fn change_time(path: &Path) -> io::Result<i64> {
    let file = File::options()
        .access_mode(FILE_READ_ATTRIBUTES)
        .custom_flags(FILE_FLAG_OPEN_REPARSE_POINT)
        .open(path)?;
    let mut info = BasicInfo::default();
    let size = size_of::<BasicInfo>() as u32;
    // SAFETY: the handle is open, and `info` has the layout and the size that this class requires.
    let result = unsafe {
        GetFileInformationByHandleEx(file.as_raw_handle(), CLASS_FILE_BASIC_INFO, &raw mut info, size)
    };
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(info.change_time) }
}

/// Gives `to` exactly the access list of `from`.
pub fn copy_access_list(from: &File, to: &File) -> io::Result<()> {
    /// An access list has under 64 KiB, and the header of its descriptor 20 bytes.
    const DESCRIPTOR_BYTES: u32 = 65 << 10;
    let checked = |result: i32| if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
    let mut descriptor = vec![0_u32; DESCRIPTOR_BYTES as usize / size_of::<u32>()];
    let mut needed = 0;
    // SAFETY: the handle is open, and the buffer is aligned and has the given size.
    checked(unsafe {
        GetKernelObjectSecurity(
            from.as_raw_handle(),
            DACL_SECURITY_INFORMATION,
            descriptor.as_mut_ptr(),
            DESCRIPTOR_BYTES,
            &raw mut needed,
        )
    })?;
    // SAFETY: the handle is open.
    let reopened = unsafe { ReOpenFile(to.as_raw_handle(), WRITE_DAC, FILE_SHARE_ALL, 0) };
    let to = OwnedHandle::try_from(reopened).map_err(|_| io::Error::last_os_error())?;
    // SAFETY: the handle is open, and the buffer has the descriptor that the system wrote.
    checked(unsafe {
        SetKernelObjectSecurity(to.as_raw_handle(), DACL_SECURITY_INFORMATION, descriptor.as_ptr())
    })
}

//! The calls into kernel32 that the standard library does not offer.
#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::os::windows::fs::OpenOptionsExt as _;
use std::os::windows::io::{AsRawHandle as _, RawHandle};
use std::path::Path;
use std::time::Duration;

const FILE_READ_ATTRIBUTES: u32 = 0x80;
const FILE_FLAG_OPEN_REPARSE_POINT: u32 = 0x0020_0000;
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

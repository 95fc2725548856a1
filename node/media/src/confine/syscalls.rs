//! The system calls that a decoder may make. All others fail with `ENOSYS`, so that the C library tries an older one.

use std::collections::BTreeMap;

use anyhow::Context as _;
use libc::*;
use seccompiler::SeccompCmpArgLen::Dword;
use seccompiler::SeccompCmpOp::{Eq, MaskedEq};
use seccompiler::{BpfProgram, SeccompAction, SeccompCondition, SeccompFilter, SeccompRule};

#[rustfmt::skip]
const ALLOWED: &[c_long] = &[
    // Files.
    SYS_read, SYS_readv, SYS_pread64, SYS_write, SYS_writev, SYS_pwrite64, SYS_lseek, SYS_close, SYS_dup, SYS_dup3,
    SYS_fstat, SYS_newfstatat, SYS_statx, SYS_fstatfs, SYS_faccessat, SYS_readlinkat, SYS_getdents64, SYS_getcwd, SYS_ppoll,
    // Memory.
    SYS_brk, SYS_mmap, SYS_mremap, SYS_munmap, SYS_mprotect, SYS_madvise,
    // Threads and their signals.
    SYS_futex, SYS_set_robust_list, SYS_set_tid_address, SYS_rseq, SYS_sched_yield, SYS_sched_getaffinity,
    SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_sigaltstack, SYS_restart_syscall,
    // The process and the machine.
    SYS_execve, SYS_exit, SYS_exit_group, SYS_getpid, SYS_getppid, SYS_gettid, SYS_getuid, SYS_geteuid, SYS_getgid,
    SYS_getegid, SYS_getrusage, SYS_getrandom, SYS_uname, SYS_sysinfo,
    SYS_clock_gettime, SYS_clock_getres, SYS_gettimeofday, SYS_clock_nanosleep, SYS_nanosleep,
];

/// Restricts this process and the programs that it becomes.
pub fn restrict() -> anyhow::Result<()> {
    let rule = |argument, test, value: c_int| {
        SeccompRule::new(vec![SeccompCondition::new(argument, Dword, test, value as u64)?])
    };
    let one_of = |argument, values: &[c_int]| -> Result<Vec<_>, _> {
        values.iter().map(|value| rule(argument, Eq, *value)).collect()
    };
    // Before Linux 6.2, Landlock stops a truncation only if the file is opened for writing.
    let opening = |flags| -> Result<Vec<_>, _> {
        let allowed = [(O_TRUNC, 0), (O_ACCMODE, O_WRONLY), (O_ACCMODE, O_RDWR)];
        allowed.into_iter().map(|(mask, value)| rule(flags, MaskedEq(mask as u64), value)).collect()
    };
    let mut rules: BTreeMap<_, _> = ALLOWED.iter().map(|call| (*call, Vec::new())).collect();
    rules.extend([
        (SYS_openat, opening(2)?),
        (SYS_clone, vec![rule(0, MaskedEq(CLONE_THREAD as u64), CLONE_THREAD)?]),
        (SYS_fcntl, one_of(1, &[F_GETFD, F_SETFD, F_GETFL, F_DUPFD, F_DUPFD_CLOEXEC])?),
        (SYS_tgkill, one_of(0, &[std::process::id() as c_int])?),
    ]);
    // Limits can be read but not set, not even by root.
    let no_new_limit = SeccompCondition::new(2, seccompiler::SeccompCmpArgLen::Qword, Eq, 0)?;
    rules.insert(SYS_prlimit64, vec![SeccompRule::new(vec![no_new_limit])?]);
    #[cfg(target_arch = "x86_64")]
    {
        let older =
            [SYS_access, SYS_arch_prctl, SYS_dup2, SYS_lstat, SYS_poll, SYS_readlink, SYS_stat, SYS_time];
        rules.extend(older.map(|call| (call, Vec::new())));
        rules.insert(SYS_open, opening(1)?);
    }
    let refuse = SeccompAction::Errno(ENOSYS as u32);
    let architecture = std::env::consts::ARCH.try_into()?;
    let filter: BpfProgram =
        SeccompFilter::new(rules, refuse, SeccompAction::Allow, architecture)?.try_into()?;
    seccompiler::apply_filter(&filter).context("install a seccomp filter")
}

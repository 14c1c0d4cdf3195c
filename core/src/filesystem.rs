//! The kind of filesystem that a directory is on, for adapters that store values in files.

use std::os::fd::BorrowedFd;

use rustix::fs;

use crate::{Error, Result};

/// Returns an error if other machines may have the filesystem mounted, too.
///
/// A machine does not see the locks of another one, or reads outdated values from its own cache.
///
/// # Errors
/// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) with the name of the filesystem.
pub fn check_local_filesystem(directory: BorrowedFd<'_>) -> Result<()> {
    let Some(name) = fs::fstatfs(directory).ok().and_then(|stat| network_filesystem(&stat)) else {
        return Ok(());
    };
    Err(Error::invalid_input(format!(
        "machines cannot share a store on this filesystem ({name}); use a bucket such as \
         \"s3://BUCKET\", or a named volume in a container, or add \"?single_host=true\" to the URL if only this machine uses the directory"
    )))
}

/// The magic numbers of filesystems that several machines can mount. FUSE is one of them, because
/// it does not report what is behind it.
#[cfg(target_os = "linux")]
const NETWORK_FILESYSTEMS: [(u32, &str); 23] = [
    (0x6163_6673, "ACFS"),
    (0x5346_414f, "AFS"),
    (0x6b41_4653, "AFS"),
    (0x1983_0326, "BeeGFS"),
    (0x00c3_6400, "Ceph"),
    (0xff53_4d42, "CIFS"),
    (0x7375_7245, "Coda"),
    (0x6573_5546, "FUSE"),
    (0x0116_1970, "GFS2"),
    (0x4750_4653, "GPFS"),
    (0x0bd0_0bd0, "Lustre"),
    (0x564c, "NCP"),
    (0x6969, "NFS"),
    (0x7461_636f, "OCFS2"),
    (0x2003_0528, "OrangeFS"),
    (0xaad7_aaea, "PanFS"),
    (0x7c7c_6673, "Parallels shared folder"),
    (0x517b, "SMB"),
    (0xfe53_4d42, "SMB"),
    (0xbeef_dead, "StorNext"),
    (0x0102_1997, "9p"),
    (0x786f_4256, "VirtualBox shared folder"),
    (0xbacb_acbc, "VMware shared folder"),
];

#[cfg(target_os = "linux")]
fn network_filesystem(stat: &fs::StatFs) -> Option<String> {
    let magic = stat.f_type as u32;
    NETWORK_FILESYSTEMS.iter().find(|known| known.0 == magic).map(|known| known.1.to_owned())
}

/// Uses the flag of Apple's kernel for filesystems that are stored on this machine.
#[cfg(target_vendor = "apple")]
fn network_filesystem(stat: &fs::StatFs) -> Option<String> {
    const MNT_LOCAL: u32 = 0x1000;
    let name = stat.f_fstypename.iter().take_while(|byte| **byte != 0);
    (stat.f_flags & MNT_LOCAL == 0).then(|| name.map(|byte| char::from(*byte as u8)).collect())
}

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
fn network_filesystem(_stat: &fs::StatFs) -> Option<String> {
    None
}

/// Returns whether the filesystem is in memory, so that no read or write waits for a device.
#[cfg(target_os = "linux")]
pub fn is_memory_filesystem(directory: BorrowedFd<'_>) -> bool {
    const TMPFS: u32 = 0x0102_1994;
    const RAMFS: u32 = 0x8584_58f6;
    fs::fstatfs(directory).is_ok_and(|stat| [TMPFS, RAMFS].contains(&(stat.f_type as u32)))
}

#[cfg(not(target_os = "linux"))]
/// Returns `false`, because the kinds of filesystem are known only on Linux.
pub fn is_memory_filesystem(_directory: BorrowedFd<'_>) -> bool {
    false
}

//! Mounts a small filesystem for a test. Returns `None` with a notice if the user may not mount
//! one.

use std::{
    fs::{self, File},
    path::Path,
    process::Command,
};

use tempfile::TempDir;

/// A mounted filesystem. Dropping it unmounts it.
pub struct Mounted {
    mount_point: TempDir,
    /// The directory of the image file, if the filesystem is in one.
    image: Option<TempDir>,
}

impl Mounted {
    /// Mounts an in-memory filesystem of this type.
    pub fn new(kind: &str, options: &str) -> Option<Self> {
        Self::mount(&["-t", kind, "-o", options, kind], None)
    }

    /// Mounts an ext4 filesystem with blocks of this size.
    pub fn ext4(block_bytes: u32) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let image = Self::image(directory.path(), 16 << 20, &["-b", &block_bytes.to_string()])?;
        // With this option, `cut_power` works.
        Self::mount(&["-o", "loop,errors=remount-ro", &image], Some(directory))
    }

    /// Mounts an ext4 filesystem of 64 MiB with a small journal or none. Its image is in
    /// `directory`, which may have less space.
    pub fn ext4_in(directory: &Path, has_journal: bool) -> Option<Self> {
        let journal = if has_journal { ["-J", "size=4"] } else { ["-O", "^has_journal"] };
        let options = [&journal[..], &["-E", "lazy_itable_init=0", "-N", "2048"]].concat();
        Self::mount(&["-o", "loop", &Self::image(directory, 64 << 20, &options)?], None)
    }

    fn image(directory: &Path, bytes: u64, options: &[&str]) -> Option<String> {
        let image = directory.join("image");
        File::create(&image).unwrap().set_len(bytes).unwrap();
        let output = Command::new("mkfs.ext4").arg("-q").args(options).arg(&image).output();
        if !output.is_ok_and(|output| output.status.success()) {
            crate::skip("mkfs.ext4", "install the package e2fsprogs");
            return None;
        }
        Some(image.to_str().unwrap().to_owned())
    }

    fn mount(arguments: &[&str], image: Option<TempDir>) -> Option<Self> {
        let mount_point = tempfile::tempdir().unwrap();
        let output = Command::new("mount").args(arguments).arg(mount_point.path()).output();
        if !output.is_ok_and(|output| output.status.success()) {
            crate::skip("mounts", "run it as root");
            return None;
        }
        Some(Self { mount_point, image })
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        self.mount_point.path()
    }

    /// Ends all writes to the disk of an [`ext4`](Self::ext4) filesystem, as a power failure does.
    ///
    /// Only what was synced before is there after [`restore_power`](Self::restore_power). A sync
    /// that is running can report success without having written anything.
    pub fn cut_power(&self) {
        let device = Command::new("findmnt").args(["-no", "SOURCE"]).arg(self.path()).output().unwrap();
        let device = String::from_utf8(device.stdout).unwrap().trim().replace("/dev/", "");
        // The kernel offers this for tests. It stops the journal, and refuses all later writes.
        fs::write(format!("/sys/fs/ext4/{device}/trigger_fs_error"), "power failure").unwrap();
    }

    /// Mounts the filesystem again, with what is on its disk. All of its files must have been
    /// closed, or are closed soon.
    pub fn restore_power(&self) {
        repeat_while_busy(Command::new("umount").arg(self.path()));
        let image = self.image.as_ref().unwrap().path().join("image");
        let mut mount = Command::new("mount");
        mount.args(["-o", "loop,errors=remount-ro"]).args([&image, self.path()]);
        assert!(mount.status().unwrap().success());
    }

    /// Changes the options of the mount.
    pub fn remount(&self, options: &str) {
        let mut mount = Command::new("mount");
        mount.args(["-o", &format!("remount,{options}")]).arg(self.path());
        repeat_while_busy(&mut mount);
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.path()).status();
    }
}

/// Runs `command` until no file of the filesystem is open.
///
/// A process that another test is starting has the open files of all tests for a moment.
fn repeat_while_busy(command: &mut Command) {
    for _ in 0..10_000 {
        let output = command.env("LC_ALL", "C").output().unwrap();
        if output.status.success() {
            return;
        }
        assert!(String::from_utf8_lossy(&output.stderr).contains("busy"), "{output:?}");
    }
    panic!("the filesystem stays busy: {command:?}");
}

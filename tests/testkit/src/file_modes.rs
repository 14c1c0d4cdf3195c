//! Lets tests of denied access run as root.

/// Makes the modes of files apply to this thread, and to the threads and programs that it starts.
///
/// On other systems than Linux, root keeps its privileges.
pub fn obey_file_modes() {
    #[cfg(target_os = "linux")]
    if rustix::process::geteuid().is_root() {
        use rustix::thread::{self, CapabilitySet};

        let mut sets = thread::capabilities(None).unwrap();
        for capability in [CapabilitySet::DAC_OVERRIDE, CapabilitySet::DAC_READ_SEARCH] {
            // Otherwise each program that root starts would have the capability again.
            thread::remove_capability_from_bounding_set(capability).unwrap();
            sets.effective.remove(capability);
            sets.inheritable.remove(capability);
        }
        thread::set_capabilities(None, sets).unwrap();
    }
}

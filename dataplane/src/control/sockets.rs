//! Where guests connect: a socket for each volume, in one directory.

use levee_proto::VolumeId;
use std::path::{Path, PathBuf};

/// Longest path of a socket, bytes: what an address has room for, with its end.
const MAX_PATH: usize = 107;

/// The socket of a volume: at its name, or at its number if the name makes too long a path. No name begins like that.
/// `is_second`: a migration within the host needs another path. No name has a `+`.
pub fn path(folder: &Path, name: &str, volume: VolumeId, is_second: bool) -> PathBuf {
    let named = folder.join(format!("{name}{}.sock", if is_second { "+" } else { "" }));
    match named.as_os_str().len() <= MAX_PATH {
        true => named,
        false => numbered(folder, volume, is_second),
    }
}

/// The socket of a command or a service, which learns the path from the volume's report. No name begins with `_`.
pub fn private(folder: &Path, volume: VolumeId) -> PathBuf {
    folder.join(format!("_{}.sock", volume.0))
}

/// The shortest path that a volume's socket may have.
fn numbered(folder: &Path, volume: VolumeId, is_second: bool) -> PathBuf {
    folder.join(format!("{}{}.sock", if is_second { '+' } else { '@' }, volume.0))
}

/// The longest path that the directory may have, bytes, if this one is too long for the sockets of some volumes.
pub fn most_for_folder(folder: &Path) -> Option<usize> {
    let longest = numbered(folder, VolumeId(u64::MAX), false).as_os_str().len();
    (longest > MAX_PATH).then(|| MAX_PATH + folder.as_os_str().len() - longest)
}

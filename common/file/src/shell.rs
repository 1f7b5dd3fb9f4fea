//! Paths in commands that are printed for the user to paste.

use std::ffi::OsStr;

/// One word for a POSIX shell. It is quoted only if it has to be.
pub fn quoted(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref().to_string_lossy();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_=.,/:+@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.into();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_the_word_back() {
        assert_eq!(quoted("/dev/disk/by-path/pci-0000:00:1f.2"), "/dev/disk/by-path/pci-0000:00:1f.2");
        for word in ["", "my disks/1", "it's", "$HOME `id` \\ \"*\"", "~", "a;b\nc"] {
            let script = format!("set -- {}; printf '%s:%s' $# \"$1\"", quoted(word));
            let printed = std::process::Command::new("sh").args(["-c", &script]).output().unwrap().stdout;
            assert_eq!(printed, format!("1:{word}").as_bytes());
        }
    }
}

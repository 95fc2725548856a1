//! Recognizes a save that a power cut has damaged before any scan could flush it.
//!
//! File systems leave such a file empty, cut off at the end of a page, or with zeros in place of its bytes.

const PAGE_BYTES: u64 = 4096;

/// A file that changed before the machine last started, and that replaces a stored one.
pub struct EarlierSave<'a> {
    /// Its size in bytes.
    pub size: u64,
    /// The size of the stored version.
    pub stored_size: u64,
    /// Up to [`EarlierSave::BLOCK_BYTES`] from its start.
    pub head: &'a [u8],
    /// As many from its end.
    pub tail: &'a [u8],
}

impl EarlierSave<'_> {
    /// Archives, databases and disk images consist of such blocks, and may well end in zeros.
    pub const BLOCK_BYTES: u64 = 512;

    /// Whether it has the signs of a power cut.
    pub fn looks_torn(&self) -> bool {
        let is_blank = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
        if self.stored_size == 0 {
            return false;
        }
        let has_blocks =
            [self.size, self.stored_size].iter().all(|size| size.is_multiple_of(Self::BLOCK_BYTES));
        if has_blocks {
            return is_blank(self.head) && is_blank(self.tail);
        }
        self.size.is_multiple_of(PAGE_BYTES) || is_blank(self.tail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_cut_and_blank_files_look_torn_but_archives_do_not() {
        let looks_torn =
            |size, stored_size, head, tail| EarlierSave { size, stored_size, head, tail }.looks_torn();
        assert!(looks_torn(0, 4096, &[], &[]));
        assert!(looks_torn(4096, 5000, &[1], &[1]));
        assert!(looks_torn(6000, 5000, &[1], &[0]));
        assert!(!looks_torn(6000, 5000, &[1], &[1]));
        assert!(!looks_torn(20_480, 10_240, &[1], &[0]));
    }
}

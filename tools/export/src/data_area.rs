//! Divides the memory that a front end shares with the daemon among the requests in flight.
//!
//! One request may take all of it. So a client's request need not be split, and counts once against an IOPS limit.

use crate::limits::BLOCK;

pub struct DataArea {
    len: usize,
    /// The start and the end of each range in use, in order.
    used: Vec<(usize, usize)>,
}

impl DataArea {
    pub fn new(len: usize) -> DataArea {
        DataArea { len, used: Vec::new() }
    }

    /// Takes the lowest free range, which keeps the touched pages few.
    pub fn allocate(&mut self, len: usize) -> Option<usize> {
        assert!((1..=self.len).contains(&len), "the request can never fit");
        let len = len.next_multiple_of(BLOCK as usize);
        let (mut start, mut index) = (0, 0);
        while let Some((_, end)) = self.used.get(index).filter(|(next, _)| start + len > *next) {
            (start, index) = (*end, index + 1);
        }
        (start + len <= self.len).then(|| {
            self.used.insert(index, (start, start + len));
            start
        })
    }

    pub fn free(&mut self, start: usize) {
        let index = self.used.binary_search_by_key(&start, |range| range.0).expect("the range was allocated");
        self.used.remove(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_whole_pages_and_are_reused() {
        let mut area = DataArea::new(5 * 4096);
        assert_eq!([512, 8192, 4096, 8192].map(|len| area.allocate(len)), [Some(0), Some(4096), Some(12288), None]);
        area.free(4096);
        assert_eq!(
            [12288, 4096, 4096, 4096].map(|len| area.allocate(len)),
            [None, Some(4096), Some(8192), Some(16384)]
        );
        [12288, 0, 8192, 16384, 4096].into_iter().for_each(|start| area.free(start));
        assert_eq!(area.allocate(5 * 4096), Some(0));
    }
}

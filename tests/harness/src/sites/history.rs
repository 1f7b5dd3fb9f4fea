//! A guest whose writes to several volumes have a known order, so that a copy can be checked to show a prefix of them.

use anyhow::{Result, ensure};

use super::{NODE, Site};
use crate::guest::{BLOCK, Guest};
use crate::rng::Rng;

/// Of each volume.
pub const SIZE: u64 = 4 << 20;
const BLOCKS: usize = SIZE as usize / BLOCK;

/// The content of write `number`, which begins with that number and does not compress. Write 0 is a block of zeros.
pub fn content(number: u64) -> Vec<u8> {
    let mut rng = Rng::new(number);
    let rest = (1..BLOCK / 8).map(|_| if number == 0 { 0 } else { rng.next_u64() });
    std::iter::once(number).chain(rest).flat_map(u64::to_le_bytes).collect()
}

/// The number of the last write to each block of each volume.
type Image = Vec<Vec<u64>>;

pub struct History {
    volumes: Vec<String>,
    /// As last verified.
    base: Image,
    /// Since then: the number, the volume and the block.
    writes: Vec<(u64, usize, usize)>,
    last: u64,
    guests: Vec<Guest>,
    pub rng: Rng,
}

impl History {
    /// For volumes that are empty.
    pub fn new(volumes: &[&str], seed: u64) -> History {
        let (base, volumes) = (vec![vec![0; BLOCKS]; volumes.len()], volumes.iter().map(ToString::to_string).collect());
        History { volumes, base, writes: Vec::new(), last: 0, guests: Vec::new(), rng: Rng::new(seed) }
    }

    /// Attaches the volumes, and starts a guest on them. A guest at another site is stopped.
    pub fn attach(&mut self, site: &Site) -> Result<()> {
        self.guests.drain(..).for_each(Guest::close);
        self.guests = connect(site, &self.volumes)?;
        Ok(())
    }

    pub fn detach(&mut self, site: &Site) -> Result<()> {
        self.guests.drain(..).for_each(Guest::close);
        self.volumes.iter().try_for_each(|volume| site.detach(volume))
    }

    /// Writes random blocks. Each write begins after the one before has completed.
    pub fn write(&mut self, count: u64) {
        for _ in 0..count {
            let (volume, block) = (self.rng.below(self.volumes.len() as u64), self.rng.below(BLOCKS as u64));
            self.last += 1;
            self.writes.push((self.last, volume as usize, block as usize));
            let guest = &mut self.guests[volume as usize];
            guest.begin_write_of(block * BLOCK as u64, &content(self.last));
            guest.finish();
        }
    }

    /// The number of the last write.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Checks that the attached volumes show a prefix of the writes, and continues from it. Returns the writes lost.
    pub fn verify_prefix(&mut self, at_least: u64) -> Result<usize> {
        let found = read(&mut self.guests)?;
        let newest = found.iter().flatten().copied().max().unwrap_or(0).max(at_least);
        self.compare(&found, newest)?;
        let lost = self.writes.drain(..).filter(|(number, ..)| *number > newest).count();
        self.base = found;
        Ok(lost)
    }

    pub fn verify_all(&mut self) -> Result<()> {
        self.verify_prefix(self.last).map(drop)
    }

    /// What the volumes show with every write.
    pub fn image(&self) -> Image {
        self.image_at(self.last)
    }

    /// Checks that snapshots of this name show the image.
    pub fn verify_snapshots(&self, site: &Site, snapshot: &str, image: &Image) -> Result<()> {
        let names: Vec<String> = self.volumes.iter().map(|volume| format!("{volume}@{snapshot}")).collect();
        ensure!(read(&mut connect(site, &names)?)? == *image, "the snapshots {snapshot} lack writes");
        names.iter().try_for_each(|name| site.detach(name))
    }

    fn image_at(&self, newest: u64) -> Image {
        let mut image = self.base.clone();
        for (number, volume, block) in self.writes.iter().take_while(|(number, ..)| *number <= newest) {
            image[*volume][*block] = *number;
        }
        image
    }

    fn compare(&self, found: &Image, newest: u64) -> Result<()> {
        for ((name, found), expected) in self.volumes.iter().zip(found).zip(self.image_at(newest)) {
            for (block, (found, expected)) in found.iter().zip(expected).enumerate() {
                ensure!(*found == expected, "at write {newest}, block {block} of {name} has {found}, not {expected}");
            }
        }
        Ok(())
    }
}

fn connect(site: &Site, volumes: &[String]) -> Result<Vec<Guest>> {
    volumes.iter().map(|volume| Ok(Guest::connect(&site.cluster.attach_at(volume, NODE)?.socket))).collect()
}

fn read(guests: &mut [Guest]) -> Result<Image> {
    let number = |block: &[u8]| {
        let number = u64::from_le_bytes(block[..8].try_into()?);
        ensure!(block == content(number), "the block of write {number} is damaged");
        Ok(number)
    };
    guests.iter_mut().map(|guest| guest.contents(SIZE).chunks(BLOCK).map(number).collect()).collect()
}

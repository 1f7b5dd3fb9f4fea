//! The rate of XTS on 4 KiB against `openssl speed`, in alternating runs of a second.

use levee_xts::{UNIT_SIZE, Xts};
use std::hint::black_box;
use std::process::Command;
use std::time::{Duration, Instant};

const ROUNDS: usize = 5;
const UNITS_PER_CLOCK_READING: u64 = 1000;

/// Bytes per second.
fn own_rate(decrypts: bool) -> f64 {
    let (xts, mut unit) = (Xts::new(&[1; 32], &[2; 32]), vec![7; UNIT_SIZE]);
    let (start, mut units) = (Instant::now(), 0);
    while start.elapsed() < Duration::from_secs(1) {
        for number in units..units + UNITS_PER_CLOCK_READING {
            let unit = black_box(&mut unit[..]);
            if decrypts { xts.decrypt(number, unit) } else { xts.encrypt(number, unit) }
        }
        units += UNITS_PER_CLOCK_READING;
    }
    units as f64 * UNIT_SIZE as f64 / start.elapsed().as_secs_f64()
}

fn openssl_rate(decrypts: bool) -> f64 {
    let arguments = "speed -mr -elapsed -seconds 1 -bytes 4096 -evp aes-256-xts".split(' ');
    let output = Command::new("openssl").args(arguments).args(decrypts.then_some("-decrypt")).output();
    let printed = String::from_utf8(output.expect("openssl is installed").stdout).expect("it prints text");
    let result = printed.lines().find(|line| line.starts_with("+F:"));
    result.and_then(|line| line.rsplit(':').next()?.parse().ok()).expect("it prints a rate")
}

fn main() {
    for (name, decrypts) in [("encryption", false), ("decryption", true)] {
        let round = |_| (own_rate(decrypts), openssl_rate(decrypts));
        let mut rounds: Vec<(f64, f64)> = (0..ROUNDS).map(round).map(|(own, other)| (own / other, own)).collect();
        rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
        let ((ratio, rate), least, most) = (rounds[ROUNDS / 2], rounds[0].0, rounds[ROUNDS - 1].0);
        println!("{name}: {:.1} GB/s, {ratio:.2} ({least:.2} to {most:.2}) times OpenSSL's rate", rate / 1e9);
    }
}

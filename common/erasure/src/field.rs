//! Arithmetic in GF(2^8) with the polynomial 0x11d. Addition is XOR, and the powers of 2 are all nonzero elements.

/// The polynomial without its term x^8.
const POLYNOMIAL: u8 = 0x1d;

/// The products of one factor with all values of a byte's low and high four bits. A byte's product is the sum of two
/// entries, and each table fits a vector instruction that shuffles 16 bytes.
#[derive(Clone, Copy)]
#[repr(align(32))]
pub struct Products {
    pub low: [u8; 16],
    pub high: [u8; 16],
}

impl Products {
    pub fn of(factor: u8) -> &'static Products {
        &PRODUCTS[factor as usize]
    }

    pub fn times(&self, byte: u8) -> u8 {
        self.low[(byte & 15) as usize] ^ self.high[(byte >> 4) as usize]
    }
}

/// Computed at compile time for all factors, so that a new pattern of erasures needs no tables of its own.
static PRODUCTS: [Products; 256] = {
    let mut all = [Products { low: [0; 16], high: [0; 16] }; 256];
    let mut n = 0;
    while n < 256 * 16 {
        let (factor, bits) = (n / 16, n % 16);
        all[factor].low[bits] = product(factor as u8, bits as u8);
        all[factor].high[bits] = product(factor as u8, (bits << 4) as u8);
        n += 1;
    }
    all
};

static INVERSES: [u8; 256] = {
    let mut all = [0; 256];
    let mut n = 0;
    while n < 255 {
        all[power_of_two(n) as usize] = power_of_two(255 - n);
        n += 1;
    }
    all
};

pub fn inverse(value: u8) -> u8 {
    assert_ne!(value, 0, "zero has no inverse");
    INVERSES[value as usize]
}

pub const fn power_of_two(mut exponent: usize) -> u8 {
    let mut power = 1;
    while exponent > 0 {
        power = double(power);
        exponent -= 1;
    }
    power
}

const fn double(value: u8) -> u8 {
    (value << 1) ^ ((value >> 7) * POLYNOMIAL)
}

const fn product(mut a: u8, mut b: u8) -> u8 {
    let mut sum = 0;
    while b != 0 {
        sum ^= a * (b & 1);
        (a, b) = (double(a), b >> 1);
    }
    sum
}

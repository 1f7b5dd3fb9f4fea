//! CRC-32C by folding with carry-less multiplication.
//!
//! Multiplying 128 bits by x^n modulo the polynomial moves them n bits towards the end of the message without changing
//! its CRC. Four vectors are folded over the block in this way, then into one, whose CRC is that of the block.

use std::arch::asm;
use std::arch::x86_64::*;

/// The Castagnoli polynomial, bit-reflected.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// Independent vectors, which hide the latency of the multiplication.
const STREAMS: usize = 4;

/// Returns the CRC of `LEN` bytes at the first address. With `COPY`, it also stores them at the second.
pub type Kernel = unsafe fn(*const u8, *mut u8) -> u32;

/// The kernels that this processor can run, the widest first.
#[inline]
pub fn kernels<const LEN: usize, const COPY: bool>() -> impl Iterator<Item = Kernel> {
    let can_fold = is_x86_feature_detected!("vpclmulqdq");
    let wide = (can_fold && is_x86_feature_detected!("avx512f")).then_some(avx512::<LEN, COPY> as Kernel);
    let narrow = (can_fold && is_x86_feature_detected!("avx2")).then_some(avx2::<LEN, COPY> as Kernel);
    wide.into_iter().chain(narrow)
}

/// x^n modulo the polynomial, bit-reflected.
const fn power(mut n: usize) -> i64 {
    let mut rest = 1u32 << 31;
    while n > 0 {
        rest = (rest >> 1) ^ ((rest & 1) * POLYNOMIAL);
        n -= 1;
    }
    rest as i64
}

/// The factors that move the low and the high half of 128 bits forward by `bytes`.
const fn factors(bytes: usize) -> (i64, i64) {
    (power(bytes * 8 + 31), power(bytes * 8 - 33))
}

macro_rules! kernel {
    (
        $name:ident, $features:literal, $vector:ty, $register:ident,
        $multiply:ident, $xor:ident, $repeat:ident, $widen:ident
    ) => {
        #[target_feature(enable = $features)]
        unsafe fn $name<const LEN: usize, const COPY: bool>(source: *const u8, target: *mut u8) -> u32 {
            const WIDTH: usize = size_of::<$vector>();
            const { assert!(LEN > 0 && LEN.is_multiple_of(STREAMS * WIDTH)) };
            let load = |at: usize| {
                let data: $vector;
                // SAFETY: `at + WIDTH <= LEN`. The load is assembly because the compiler could repeat an ordinary one,
                // and the copy and the CRC would then see different bytes of a source that changes.
                unsafe {
                    asm!("vmovups {}, [{}]", out($register) data, in(reg) source.add(at), options(nostack, readonly));
                    if COPY {
                        target.add(at).cast::<$vector>().write_unaligned(data);
                    }
                }
                data
            };
            let fold = |data: $vector, (low, high): (i64, i64), onto: $vector| {
                let factors = $repeat(_mm_set_epi64x(high, low));
                $xor($xor($multiply::<0x00>(data, factors), $multiply::<0x11>(data, factors)), onto)
            };
            let first = $xor(load(0), $widen(_mm_cvtsi32_si128(-1)));
            let mut streams: [$vector; STREAMS] = [first, load(WIDTH), load(2 * WIDTH), load(3 * WIDTH)];
            for round in 1..LEN / (STREAMS * WIDTH) {
                for (n, stream) in streams.iter_mut().enumerate() {
                    *stream = fold(*stream, const { factors(STREAMS * WIDTH) }, load((round * STREAMS + n) * WIDTH));
                }
            }
            let ([a, b, c, d], step) = (streams, const { factors(WIDTH) });
            let last = fold(fold(a, step, b), const { factors(2 * WIDTH) }, fold(c, step, d));
            let mut crc = 0;
            // SAFETY: any bits are valid words.
            for word in unsafe { std::mem::transmute::<$vector, [u64; WIDTH / 8]>(last) } {
                crc = _mm_crc32_u64(crc, word);
            }
            !(crc as u32)
        }
    };
}

kernel!(
    avx512,
    "avx512f,vpclmulqdq",
    __m512i,
    zmm_reg,
    _mm512_clmulepi64_epi128,
    _mm512_xor_si512,
    _mm512_broadcast_i32x4,
    _mm512_zextsi128_si512
);
kernel!(
    avx2,
    "avx2,vpclmulqdq",
    __m256i,
    ymm_reg,
    _mm256_clmulepi64_epi128,
    _mm256_xor_si256,
    _mm256_broadcastsi128_si256,
    _mm256_zextsi128_si256
);

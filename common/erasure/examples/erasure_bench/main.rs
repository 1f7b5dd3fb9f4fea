//! Compares rates and output with ISA-L, and fails if the output differs or a median ratio misses the target.
//!
//! Both sides use the same buffers in alternating order. Time is the thread's CPU time, so that other processes matter
//! little. Neither side prepares tables while encoding. Decoding restores the first p data fragments, and both sides
//! solve for that pattern in each call. A further row lets only ISA-L reuse its tables, as in a long rebuild.

mod isal;

use isal::Isal;
use levee_erasure::Code;
use std::hint::black_box;
use std::process::ExitCode;

/// The lowest acceptable ratio of Levee's rate to ISA-L's.
const TARGET: f64 = 0.8;
const ROUNDS: usize = 41;
/// Input bytes for each side in one round.
const ROUND_BYTES: usize = 32 << 20;
/// The alignment of I/O buffers.
const PAGE: usize = 4096;

#[derive(Clone, Copy, PartialEq)]
enum Work {
    Encode,
    Decode,
    /// For information only: the sides do unequal work.
    DecodeReusing,
}

/// The results of all rounds. Rates count input bytes.
#[derive(Default)]
struct Rounds {
    levee: Vec<f64>,
    isal: Vec<f64>,
    ratios: Vec<f64>,
}

fn main() -> ExitCode {
    let mut is_met = true;
    println!("Medians of {ROUNDS} rounds, in GiB of input per CPU second; parentheses have the quartiles.");
    println!("code  fragment  {:<30}  Levee  ISA-L  Levee / ISA-L", "work");
    for (data, parity) in [(4, 2), (8, 3)] {
        let code = Code::new(data, parity).expect("the code is supported");
        let Some(isal) = Isal::load(data, parity) else {
            eprintln!("Cannot load libisal.so.2. Install ISA-L, which Debian has as libisal2.");
            return ExitCode::FAILURE;
        };
        for kib in [4, 256] {
            for (work, name) in [
                (Work::Encode, "encode"),
                (Work::Decode, "decode"),
                (Work::DecodeReusing, "decode, ISA-L reusing tables"),
            ] {
                let rounds = measure(&code, &isal, kib << 10, work);
                let [[_, levee, _], [_, isal, _], [low, ratio, high]] =
                    [rounds.levee, rounds.isal, rounds.ratios].map(quartiles);
                print!("{data}+{parity}   {kib:>4} KiB  {name:<30}  {levee:>5.1}  {isal:>5.1}  ");
                println!("{ratio:.2} ({low:.2} to {high:.2})");
                is_met &= ratio >= TARGET || work == Work::DecodeReusing;
            }
        }
    }
    println!("All outputs are equal. The target of {TARGET} is {}.", if is_met { "met" } else { "missed" });
    if is_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn measure(code: &Code, isal: &Isal, len: usize, work: Work) -> Rounds {
    let (data, parity) = (code.data(), code.parity());
    let mut memory = noise((data + 2 * parity) * len + PAGE);
    let start = memory.as_ptr().align_offset(PAGE);
    let mut fragments: Vec<_> = memory[start..].chunks_exact_mut(len).take(data + 2 * parity).collect();
    let (stripe, outputs) = fragments.split_at_mut(data + parity);
    let (head, tail) = stripe.split_at_mut(data);
    isal.apply(&isal.encoding_tables(), &head.iter().map(|fragment| &**fragment).collect::<Vec<_>>(), tail);

    let stripe: Vec<_> = stripe.iter().map(|fragment| &**fragment).collect();
    let (inputs, expected, tables) = match work {
        Work::Encode => (&stripe[..data], &stripe[data..], isal.encoding_tables()),
        Work::Decode | Work::DecodeReusing => (&stripe[parity..], &stripe[..parity], isal.decoding_tables()),
    };
    let known: Vec<_> = stripe.iter().copied().enumerate().skip(parity).collect();
    let calls = ROUND_BYTES / (data * len);
    let mut rate = |is_levee: bool| {
        outputs.iter_mut().for_each(|output| output.fill(0));
        let seconds = match (is_levee, work) {
            (true, Work::Encode) => time(calls, || code.encode(black_box(inputs), outputs)),
            (true, _) => {
                let mut wanted: Vec<_> = outputs.iter_mut().map(|output| &mut **output).enumerate().collect();
                time(calls, || code.reconstruct(black_box(&known), &mut wanted))
            }
            (false, Work::Decode) => time(calls, || isal.apply(&isal.decoding_tables(), black_box(inputs), outputs)),
            (false, _) => time(calls, || isal.apply(&tables, black_box(inputs), outputs)),
        };
        assert!(*outputs == *expected, "{code:?}: wrong output from {}", if is_levee { "Levee" } else { "ISA-L" });
        (calls * data * len) as f64 / f64::from(1 << 30) / seconds
    };
    let mut rounds = Rounds::default();
    for round in 0..ROUNDS {
        let is_levee_first = round % 2 == 0;
        let (first, second) = (rate(is_levee_first), rate(!is_levee_first));
        let (levee, isal) = if is_levee_first { (first, second) } else { (second, first) };
        rounds.levee.push(levee);
        rounds.isal.push(isal);
        rounds.ratios.push(levee / isal);
    }
    rounds
}

/// The CPU seconds that `calls` calls take.
fn time(calls: usize, mut call: impl FnMut()) -> f64 {
    let now = || {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the pointer is valid for the call.
        assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) }, 0);
        time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
    };
    let start = now();
    (0..calls).for_each(|_| call());
    now() - start
}

fn quartiles(mut values: Vec<f64>) -> [f64; 3] {
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values[(values.len() - 1) * quarter / 4])
}

fn noise(len: usize) -> Vec<u8> {
    let states = std::iter::successors(Some(1u64), |state| Some(state.wrapping_mul(0x5851_f42d_4c95_7f2d) ^ 0x5a4));
    states.map(|state| (state >> 56) as u8).take(len).collect()
}

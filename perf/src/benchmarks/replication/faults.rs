//! The campaigns at full length, with the times that they take.

use std::time::Instant;

use anyhow::{Context, Result};
use levee_harness::sites::Site;
use levee_harness::sites::campaigns::Campaign;
use levee_harness::sites::moves::{Fleet, Step};
use levee_harness::spread::Spread;

use super::Figures;

const MOVES: u32 = 5;

fn repeat<T>(rounds: u32, mut one: impl FnMut() -> Result<T>) -> Result<Vec<T>> {
    (1..=rounds).map(|round| one().with_context(|| format!("round {round}"))).collect()
}

pub fn interruptions(sites: &mut [Site; 2], rounds: u32, seed: u64) -> Result<Figures> {
    Campaign::begin(sites, seed)?.interrupt(rounds)?;
    Ok(vec![("interrupted transfers in a row", rounds.into())])
}

pub fn switches(sites: &mut [Site; 2], rounds: u32, seed: u64) -> Result<Figures> {
    let mut campaign = Campaign::begin(sites, seed)?;
    let times = repeat(2 * rounds, || {
        let begun = Instant::now();
        campaign.switch().map(|()| begun.elapsed().as_secs_f64())
    })?;
    let times = Spread::of(times).context("no switch")?;
    Ok(vec![
        ("switches there and back", rounds.into()),
        ("  one switch with its check, median, s", times.median),
        ("  longest, s", times.max),
    ])
}

pub fn promotions(sites: &mut [Site; 2], rounds: u32, seed: u64) -> Result<Figures> {
    let mut campaign = Campaign::begin(sites, seed)?;
    let all = repeat(rounds, || campaign.force())?;
    // Checks the last rejoin too.
    campaign.switch()?;
    let times = Spread::of(all.iter().map(|one| one.time.as_secs_f64())).context("no promotion")?;
    Ok(vec![
        ("forced promotions", rounds.into()),
        ("  with writes that had not arrived", all.iter().filter(|one| one.lost_writes > 0).count() as f64),
        ("  until all volumes are served, median, s", times.median),
        ("  longest, s", times.max),
    ])
}

pub fn moves(sites: &mut [Site; 2], seed: u64) -> Result<Figures> {
    let mut fleet = Fleet::begin(sites, seed)?;
    let all = repeat(MOVES, || fleet.move_under_load())?;
    let rates = Spread::of(all.iter().map(|one| one.writes_per_second)).context("no move")?;
    let times = Spread::of(all.iter().map(|one| one.detached.as_secs_f64())).context("no move")?;
    let mut exact = 0;
    for step in Step::UNFINISHED {
        exact += u32::from(fleet.move_with_kill(step).with_context(|| format!("a kill at {step:?}"))? == step);
    }
    Ok(vec![
        ("moves under load", MOVES.into()),
        ("  writes per second, lowest", rates.min),
        ("  detached, median, s", times.median),
        ("  longest, s", times.max),
        ("moves that were killed", Step::UNFINISHED.len() as f64),
        ("  before their next step", exact.into()),
    ])
}

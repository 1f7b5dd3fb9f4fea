//! Divides I/O limits among the volumes that have them in common, on whichever nodes these are.
//!
//! A *pool* is a project, or a volume with its attached snapshots. Heartbeats bring each volume's demand, and their
//! answers its share: weighted max-min fairness, with some room to grow. Because of that room, shares can add up to
//! more than the limit. So each pool has a balance of what it has really used: debt lowers the next shares, and credit
//! raises them, which is also how a pool bursts.

use crate::Moment;
use crate::limits::{DEMAND_AGE, DEMAND_DELAY, DIVISION_PAUSE};
use levee_meta_state::{IoPools, Pool, PoolLimits};
use levee_proto::api::{Burst, IoDemand, IoRates, IoShare, MEASURES};
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeMap;

/// A balance is spread over so many seconds. With less, the delay of heartbeats would make shares oscillate.
const SETTLING_SECONDS: f64 = 2.0;
/// The credit that a pool can have without a burst, and its greatest debt, in seconds of I/O at its limit.
const SLACK_SECONDS: f64 = 0.1;
const MAX_DEBT_SECONDS: f64 = 10.0;
/// The part of its limit that a pool in debt still gets.
const MIN_FACTOR: f64 = 0.5;
/// How much a volume that does not use up its share can grow until the next heartbeat.
const HEADROOM: f64 = 1.25;

type Claim = (IoDemand, IoPools);

pub struct IoShares {
    claims: BTreeMap<NodeId, (Moment, BTreeMap<VolumeId, Claim>)>,
    accounts: BTreeMap<Pool, Account>,
    shares: BTreeMap<VolumeId, IoShare>,
    next_division: Moment,
}

impl IoShares {
    /// A new leader hears all nodes first; meanwhile they keep their shares.
    pub fn new(now: Moment) -> IoShares {
        let (claims, accounts, shares) = Default::default();
        IoShares { claims, accounts, shares, next_division: now + DEMAND_DELAY }
    }

    /// Takes in the demands of a node's volumes, and returns their shares.
    pub fn exchange(&mut self, node: NodeId, claims: BTreeMap<VolumeId, Claim>, now: Moment) -> Vec<IoShare> {
        if claims.is_empty() {
            self.claims.remove(&node);
            return Vec::new();
        }
        self.claims.insert(node, (now, claims));
        if now >= self.next_division {
            self.divide(now);
            self.next_division = now + DIVISION_PAUSE * self.shares.len() as u32;
        }
        self.claims[&node].1.keys().filter_map(|volume| self.shares.get(volume).copied()).collect()
    }

    fn divide(&mut self, now: Moment) {
        self.claims.retain(|_, (at, _)| now.saturating_duration_since(*at) < DEMAND_AGE);
        // The newest claim has the newest limits.
        let mut nodes: Vec<_> = self.claims.values().collect();
        nodes.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        let mut pools: BTreeMap<&Pool, (&PoolLimits, Vec<&Claim>)> = BTreeMap::new();
        self.shares.clear();
        for (&volume, claim) in nodes.into_iter().flat_map(|(_, claims)| claims) {
            self.shares.insert(volume, IoShare { volume, rates: IoRates::default(), sustained: IoRates::default() });
            for (pool, limits) in &claim.1.pools {
                pools.entry(pool).or_insert((limits, Vec::new())).1.push(claim);
            }
        }
        // A volume that is alone enforces its limits by itself.
        pools.retain(|pool, (_, members)| members.len() > 1 || matches!(pool, Pool::Project(_)));
        self.accounts.retain(|pool, account| pools.get(pool).is_some_and(|(limits, _)| **limits == account.limits));
        for (pool, (limits, members)) in pools {
            let new = || Account { limits: *limits, balance: [0.0; MEASURES], settled_at: now + DEMAND_DELAY };
            let factors = self.accounts.entry(pool.clone()).or_insert_with(new).settle(&members, now);
            for (measure, limit) in limits.rates.each().into_iter().enumerate() {
                let Some(limit) = limit else { continue };
                lower_shares(&mut self.shares, &members, measure, limit as f64, factors[measure]);
            }
        }
    }
}

/// Divides `factor` times one limit of a pool. A volume claims no more than an earlier pool has left it.
fn lower_shares(shares: &mut BTreeMap<VolumeId, IoShare>, members: &[&Claim], measure: usize, limit: f64, factor: f64) {
    let wish = |(demand, pools): &&Claim| {
        let wanted = if demand.exhausted & (1 << measure) == 0 { demand.used[measure] } else { u64::MAX };
        let allowed = shares[&demand.volume].rates.each()[measure].unwrap_or(u64::MAX);
        Wish { rate: wanted.min(allowed) as f64, weight: f64::from(pools.weight) }
    };
    let wishes: Vec<Wish> = members.iter().map(wish).collect();
    let only = |rate: f64| IoRates::from_fn(|at| (at == measure).then(|| rate.round().max(1.0) as u64));
    let parts = fair_parts(limit * factor, &wishes).zip(fair_parts(limit, &wishes));
    for ((demand, _), (part, sustained)) in members.iter().copied().zip(parts) {
        if let Some(share) = shares.get_mut(&demand.volume) {
            share.rates = share.rates.lower(&only(part));
            share.sustained = share.sustained.lower(&only(sustained));
        }
    }
}

#[derive(Clone, Copy)]
struct Wish {
    rate: f64,
    weight: f64,
}

/// Nobody gets less than if all were busy, so that an idle volume can start without asking.
fn fair_parts(total: f64, wishes: &[Wish]) -> impl Iterator<Item = f64> {
    let all_weights: f64 = wishes.iter().map(|wish| wish.weight).sum();
    let mut modest_first = wishes.to_vec();
    modest_first.sort_by(|a, b| (a.rate / a.weight).total_cmp(&(b.rate / b.weight)));
    // `level` is the most that a unit of weight gets.
    let (mut spare, mut weights, mut level) = (total, all_weights, 0.0);
    for wish in modest_first {
        level = spare / weights;
        spare -= wish.rate.min(level * wish.weight);
        weights -= wish.weight;
    }
    wishes.iter().map(move |Wish { rate, weight }| {
        let fraction = weight / all_weights;
        (rate * HEADROOM + spare * fraction).min(level * weight).max(total * fraction)
    })
}

struct Account {
    limits: PoolLimits,
    /// Credit or debt, in seconds of I/O at the limit.
    balance: [f64; MEASURES],
    settled_at: Moment,
}

impl Account {
    /// Books what was used, and returns which multiple of each limit is to be divided now.
    fn settle(&mut self, members: &[&Claim], now: Moment) -> [f64; MEASURES] {
        let seconds = now.saturating_duration_since(self.settled_at).min(DEMAND_AGE).as_secs_f64();
        self.settled_at = self.settled_at.max(now);
        let PoolLimits { rates, burst } = self.limits;
        let most = SLACK_SECONDS + burst.map_or(0.0, Burst::credit);
        std::array::from_fn(|measure| {
            let Some(limit) = rates.each()[measure] else { return 1.0 };
            let used: f64 = members.iter().map(|(demand, _)| demand.used[measure] as f64).sum();
            let balance = &mut self.balance[measure];
            *balance = (*balance + (1.0 - used / limit as f64) * seconds).clamp(-MAX_DEBT_SECONDS, most);
            (1.0 + *balance / SETTLING_SECONDS).clamp(MIN_FACTOR, burst.map_or(f64::MAX, Burst::factor))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::api::io_amounts;
    use std::time::Duration;

    const GREEDY: u64 = 1_000_000;

    /// A project with 1000 IOPS and three volumes on three nodes. The first has three times the weight of the others.
    struct Project {
        leader: IoShares,
        limits: PoolLimits,
        shares: [IoShare; 3],
        now: Moment,
    }

    impl Project {
        fn new(burst: Option<Burst>) -> Project {
            let (now, rates) = (Moment::default(), IoRates { iops: Some(1000), ..IoRates::default() });
            let shares = [0, 1, 2].map(|id| IoShare { volume: VolumeId(id), rates, sustained: rates });
            Project { leader: IoShares::new(now), limits: PoolLimits { rates, burst }, shares, now }
        }

        /// The average rates of guests that want so much.
        fn run(&mut self, wanted: [u64; 3], seconds: u64) -> [u64; 3] {
            let mut sums = [0; 3];
            for at in [0, 1, 2].repeat(2 * seconds as usize) {
                self.now += Duration::from_millis(500) / 3;
                let (volume, share) = (self.shares[at].volume, self.shares[at].rates.iops.unwrap());
                let used = wanted[at].min(share);
                sums[at] += used;
                let demand = IoDemand { volume, used: io_amounts(false, used, 0), exhausted: (used == share).into() };
                let pools = IoPools { weight: [3, 1, 1][at], pools: vec![(Pool::Project("p".into()), self.limits)] };
                let told = self.leader.exchange(NodeId(at as u32), [(volume, (demand, pools))].into(), self.now);
                self.shares[at] = *told.first().unwrap_or(&self.shares[at]);
            }
            sums.map(|sum| sum / (2 * seconds))
        }
    }

    #[track_caller]
    fn assert_near(found: [u64; 3], expected: [u64; 3]) {
        assert!(found.iter().zip(expected).all(|(a, b)| a.abs_diff(b) * 100 <= b * 3), "{found:?}");
    }

    #[test]
    fn a_limit_is_divided_by_demand_and_weight() {
        let mut project = Project::new(None);
        for (wanted, expected) in [
            ([GREEDY; 3], [600, 200, 200]),
            ([0, 0, GREEDY], [0, 0, 1000]),
            ([100, GREEDY, GREEDY], [100, 450, 450]),
            ([0, 300, GREEDY], [0, 300, 700]),
        ] {
            project.run(wanted, 5);
            assert_near(project.run(wanted, 10), expected);
            project.leader = IoShares::new(project.now);
            assert_near(project.run(wanted, 10), expected);
        }
    }

    #[test]
    fn taking_turns_gains_nothing() {
        let mut project = Project::new(None);
        project.run([0; 3], 5);
        let turns = [[GREEDY; 3], [0, 0, GREEDY]].repeat(30);
        let total: u64 = turns.into_iter().flat_map(|wanted| project.run(wanted, 1)).sum();
        assert!(total <= 60 * 1010, "{total}");
    }

    #[test]
    fn a_burst_ends_with_the_credit_or_the_leader() {
        let mut project = Project::new(Some(Burst { percent: 200, seconds: 15 }));
        project.run([0; 3], 60);
        // Shares overlap until every node has reported its new demand.
        project.run([GREEDY; 3], 1);
        assert_near(project.run([GREEDY; 3], 10), [1200, 400, 400]);
        assert_near(project.shares.map(|share| share.sustained.iops.unwrap()), [600, 200, 200]);
        project.run([GREEDY; 3], 10);
        assert_near(project.run([GREEDY; 3], 10), [600, 200, 200]);
    }
}

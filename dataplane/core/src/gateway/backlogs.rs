//! Which links are working off a backlog.
//!
//! Volumes and disks share links. A request behind a backlog is late through no fault of its disk, and only the
//! responses to others show that.

use levee_proto::NodeId;
use levee_proto::wire::Reply;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// A request that has spent this long outside of its replica was in a backlog.
const BACKLOG_TIME: Duration = Duration::from_millis(200);

/// A node, and one of its cores.
pub type LinkEnd = (NodeId, u16);

/// All gateways that use the same links share this.
#[derive(Default)]
pub struct Backlogs(RefCell<BTreeMap<LinkEnd, Progress>>);

/// The last request of a link that has come through a backlog.
struct Progress {
    sent: Duration,
    answered: Duration,
}

impl Backlogs {
    /// Only reads and writes report their time at the replica. All the time of others, such as repairs, counts.
    pub(super) fn record(&self, link: LinkEnd, reply: &Reply, sent: Duration, now: Duration) {
        let spent = reply.spent();
        if now > sent + spent.waiting() + spent.disk() + BACKLOG_TIME {
            self.0.borrow_mut().insert(link, Progress { sent, answered: now });
        }
    }

    /// When the link last made progress towards a request that was sent at this time. `None`: it has passed that one.
    pub fn progress_towards(&self, link: LinkEnd, sent: Duration) -> Option<Duration> {
        self.0.borrow().get(&link).filter(|last| last.sent <= sent).map(|last| last.answered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::wire::Spent;

    #[test]
    fn only_time_in_the_link_excuses_and_only_later_requests_of_that_link() {
        let (ms, link, backlogs) = (Duration::from_millis, (NodeId(1), 0), Backlogs::default());
        let written = |waiting, disk| Reply::Written { spent: Spent::new(ms(waiting), ms(disk)) };
        backlogs.record(link, &written(900, 0), ms(1000), ms(2000));
        backlogs.record(link, &written(0, 900), ms(1000), ms(2000));
        assert_eq!(backlogs.progress_towards(link, ms(1000)), None);

        backlogs.record(link, &written(1, 1), ms(1000), ms(2000));
        let progress = [999, 1000, 1001].map(|sent| backlogs.progress_towards(link, ms(sent)));
        assert_eq!(progress, [None, Some(ms(2000)), Some(ms(2000))]);
        assert_eq!(backlogs.progress_towards((NodeId(1), 1), ms(1000)), None);

        backlogs.record(link, &Reply::Done, ms(1000), ms(3000));
        assert_eq!(backlogs.progress_towards(link, ms(1000)), Some(ms(3000)));
    }
}

//! What commands answer.

use levee_proto::api::*;
use serde::{Deserialize, Serialize};

/// Makes [`Answer`], and has each answer go into it and come out of it.
macro_rules! answers {
    ($($(#[$doc:meta])* $kind:ident($type:ty)),* $(,)?) => {
        /// What a command that took effect answers, whichever it is. Part of the format of snapshots.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        #[allow(clippy::large_enum_variant, reason = "the largest answer, a volume, is also the most common one")]
        pub enum Answer {
            Done,
            $($(#[$doc])* $kind($type),)*
        }

        $(impl From<$type> for Answer {
            fn from(answer: $type) -> Answer {
                Answer::$kind(answer)
            }
        }

        impl TryFrom<Answer> for $type {
            type Error = Answer;

            fn try_from(answer: Answer) -> Result<$type, Answer> {
                if let Answer::$kind(answer) = answer { Ok(answer) } else { Err(answer) }
            }
        })*
    };
}

answers! {
    Registered(Registered),
    /// Without the gateway's report, which is not replicated.
    Volume(VolumeInfo),
    Opened(OpenedVolume),
    Allocated(AllocatedChunks),
    Changed(ChangedReplicas),
    /// Without what daemons report.
    Disk(DiskInfo),
    /// Without what daemons report.
    Node(NodeInfo),
    Rebalance(RebalanceStatus),
    Snapshots(Vec<SnapshotInfo>),
    Versions(VolumeVersions),
    Cloned(CreatedClones),
    Deleted(DeletedVolumes),
    /// In the order asked for.
    Created(Vec<CreatedVolume>),
    Claimed(Claimed),
    Packed(ChangedPack),
    Replication(ReplicationGroup),
    Progress(GroupProgress),
}

impl From<()> for Answer {
    fn from((): ()) -> Answer {
        Answer::Done
    }
}

impl TryFrom<Answer> for () {
    type Error = Answer;

    fn try_from(answer: Answer) -> Result<(), Answer> {
        if answer == Answer::Done { Ok(()) } else { Err(answer) }
    }
}

/// A refused command has changed nothing.
pub type Outcome = Result<Answer, Problem>;

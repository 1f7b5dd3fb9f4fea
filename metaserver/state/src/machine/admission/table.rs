//! Which operations a volume allows in which conditions.
//!
//! Each row has a cell for each condition, so a new condition does not compile until every operation has decided on it.
//! Released logs must replay unchanged, so an existing cell changes only with a new level.
//!
//! | cell | meaning |
//! | --- | --- |
//! | `.` | allowed |
//! | `x` | refused |
//! | `n` | refused from level [`ADMISSION`](crate::machine::level::ADMISSION) on |
//! | `r` | refused by the API before it proposes the command |

/// One cell of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    Allowed,
    Refused,
    RefusedByNewLevels,
    RefusedByApi,
}

macro_rules! conditions {
    ($($name:ident $description:literal)*) => {
        /// A fact about a volume that can rule out an operation. A refusal names the first one that does.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum VolumeCondition {
            $(#[doc = $description] $name),*
        }

        impl VolumeCondition {
            pub const ALL: &[VolumeCondition] = &[$(VolumeCondition::$name),*];

            pub fn description(self) -> &'static str {
                [$($description),*][self as usize]
            }
        }
    };
}

macro_rules! operations {
    (@rule .) => { Rule::Allowed };
    (@rule x) => { Rule::Refused };
    (@rule n) => { Rule::RefusedByNewLevels };
    (@rule r) => { Rule::RefusedByApi };
    ($($name:ident $participle:literal [$($cell:tt)*])*) => {
        /// What a command does to a volume. One command may need several.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Operation {
            $($name),*
        }

        const RULES: &[[Rule; VolumeCondition::ALL.len()]] = &[$([$(operations!(@rule $cell)),*]),*];

        impl Operation {
            pub const ALL: &[Operation] = &[$(Operation::$name),*];

            /// Completes "the volume cannot be ...".
            pub fn participle(self) -> &'static str {
                [$($participle),*][self as usize]
            }
        }
    };
}

conditions! {
    Primary             "It is replicated, and this site is the primary."
    Standby             "It is the standby of a volume at another site."
    Demoted             "It is replicated, and this site was demoted."
    Superseded          "The other site was promoted, and no guest has the volume here."
    SupersededWithGuest "The other site was promoted, and a guest still has the volume here."
    Image               "It is an image."
    KeyDeleted          "Its encryption key was deleted."
    Protected           "It is protected from deletion."
    Exported            "It has iSCSI initiators, whether they are logged in or not."
    Migrating           "A migration is pending, and its source serves the volume."
    Borrowed            "A migration is pending, and its target serves reads."
    Importing           "An import has begun, and has not finished."
    InJob               "An export or a copy is running."
    Flattening          "It is being flattened."
    Attached            "A user has attached it."
    Served              "An iSCSI target has attached it."
    HeldByCommand       "A command has attached it, and uses its socket."
    OpenedByCommand     "A command that needs no socket has attached it, such as a backup."
    Receiving           "A replicator has attached this standby."
}

operations! {
    //                                               Primary
    //                                               | Standby
    //                                               | | Demoted
    //                                               | | | Superseded
    //                                               | | | | SupersededWithGuest
    //                                               | | | | |   Image
    //                                               | | | | |   | KeyDeleted
    //                                               | | | | |   | | Protected
    //                                               | | | | |   | | |   Exported
    //                                               | | | | |   | | |   | Migrating
    //                                               | | | | |   | | |   | | Borrowed
    //                                               | | | | |   | | |   | | |   Importing
    //                                               | | | | |   | | |   | | |   | InJob
    //                                               | | | | |   | | |   | | |   | | Flattening
    //                                               | | | | |   | | |   | | |   | | |   Attached
    //                                               | | | | |   | | |   | | |   | | |   | Served
    //                                               | | | | |   | | |   | | |   | | |   | | HeldByCommand
    //                                               | | | | |   | | |   | | |   | | |   | | | OpenedByCommand
    //                                               | | | | |   | | |   | | |   | | |   | | | | Receiving
    Attach          "attached"                      [. x x x .   r x .   x . .   r . .   . . . . .]
    TakeOver        "taken over from a command"     [. x x x x   . x .   x . .   x . .   . . . . .]
    Move            "moved to a new attachment"     [. . . . .   . . .   . x x   . . .   . . . . .]
    Seize           "taken from its user"           [. x x x x   . . .   x . x   . . .   . . . . .]
    Resume          "resumed by its user"           [. x x x .   . . .   x x x   . . .   . . . . .]
    Detach          "detached without force"        [. . . . .   . . .   . x x   . . .   . . . . .]
    Migrate         "migrated"                      [. x x x .   . . .   x x x   x . .   . . . . .]
    AllowInitiator  "given to another initiator"    [. x x x x   x . .   . x x   x . .   x . x . x]
    Serve           "served over iSCSI"             [. x x x .   x x .   . x x   x . .   x . x . x]
    Read            "read"                          [. . . . .   . x .   . . .   . . .   . . . . .]
    Resize          "resized"                       [. x x x .   r . .   . x x   . . .   . . . . .]
    Shrink          "made smaller"                  [x x x x x   . . x   x x x   . . .   x x x x x]
    Rename          "renamed"                       [x x x x x   . . .   . x x   x x .   x x x x x]
    SetIdentity     "given other identifiers"       [. x x . .   x . .   x x x   . . .   x x . . x]
    ResetEpochs     "given new epochs"              [. . . . .   . . .   . x x   . . .   x x x x x]
    BeginJob        "reserved for a transfer"       [. . . . .   . . .   . x x   . . .   x x x x x]
    Export          "exported or copied"            [. . . . .   . . .   . . .   x . .   . . . . .]
    Import          "filled by an import"           [. x x x x   r . .   x . .   . . .   . . . . .]
    Overwrite       "overwritten"                   [. . . . .   . . x   . . .   . . .   . . . . .]
    Snapshot        "snapshotted"                   [. x . . .   . . .   . . .   x . x   . . . . .]
    EndStream       "snapshotted by an import"      [. x . . .   . . .   . . .   . . x   . . . . .]
    MakeImage       "made an image"                 [n x n n n   . . .   n . .   . . x   . . . . .]
    Clone           "cloned"                        [. . . . .   . x .   . . .   . . .   . . . . .]
    Flatten         "flattened"                     [x x x x x   . x .   . . .   . . .   . . . . .]
    RollBack        "rolled back"                   [. x x x x   . . x   x x x   . . x   x x x x x]
    RollBackSmaller "rolled back to a smaller size" [x x x x x   . . .   . . .   . . .   . . . . .]
    Salvage         "salvaged"                      [. . . . .   . . x   x x x   . . .   x x x x x]
    Replicate       "added to a group"              [x x x x x   x x .   . . .   x . x   . . . . .]
    TakePoint       "sent to the other site"        [. . . . .   . . .   . . .   x . .   . . . . .]
    Receive         "updated by the other site"     [. . . . .   . x .   . . .   . . .   . . . . .]
    Demote          "demoted"                       [. . . . .   . . .   x x x   x . .   x x x x x]
    Rejoin          "made a standby"                [. . . . .   . . .   x x x   . . .   x x x x x]
    Delete          "deleted"                       [x x x x x   x . x   x x x   . . .   x x x x .]
    DeleteWithGroup "deleted with its group"        [. . . . .   x . x   x x x   . . .   x x x x .]
    DeleteImage     "deleted as an image"           [n n n n n   . . x   n x x   . . .   x x x x x]
    DeleteKey       "destroyed with its key"        [. . . . .   . . x   x x x   . . x   x x x x x]
}

impl Operation {
    pub(super) fn rule(self, condition: VolumeCondition) -> Rule {
        RULES[self as usize][condition as usize]
    }

    /// Whether a client's request is refused in this condition, at the newest level.
    pub fn is_refused_in(self, condition: VolumeCondition) -> bool {
        self.rule(condition) != Rule::Allowed
    }
}

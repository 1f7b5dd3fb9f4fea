//! The rules of the protocol that can be switched off, each to show that it is needed.

macro_rules! rules {
    ($($variant:ident $name:literal $cause:literal $text:literal)*) => {
        /// A rule of the protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Rule { $(#[doc = $text] $variant,)* }

        impl Rule {
            pub const ALL: &[Rule] = &[$(Rule::$variant,)*];

            /// As the command line names it.
            pub fn name(self) -> &'static str {
                match self { $(Rule::$variant => $name,)* }
            }

            /// The hazard that it closes, as `docs/internals/protocol.md` numbers them; `-`: one without a number.
            pub fn closes(self) -> &'static str {
                match self { $(Rule::$variant => $cause,)* }
            }

            pub fn text(self) -> &'static str {
                match self { $(Rule::$variant => $text,)* }
            }
        }
    };
}

rules! {
    WriteQuorum "write-quorum" "-" "a write is acknowledged when min-copies members have it durably"
    ReadQuorum "read-quorum" "-" "a takeover hears copies - min-copies + 1 members"
    LargerSeqWins "larger-seq-wins" "-" "a write takes effect on a block only if its seq is larger"
    RefuseBelowFence "refuse-below-fence" "-" "a replica refuses requests below its fence"
    PersistFence "persist-fence" "-" "a fence survives a restart"
    VoidUnadopted "void-unadopted" "H1"
        "members below the largest adopted epoch contribute only entries of that epoch or later"
    AdoptWhenHeld "adopt-when-held" "H1" "no member adopts before min-copies members hold the decided state durably"
    ServeWhenAdopted "serve-when-adopted" "H2" "a chunk is served when min-copies members have adopted"
    FenceAfterWrites "fence-after-writes" "H3" "a fence is answered when every write accepted earlier is durable"
    ReconcileLatecomers "reconcile-latecomers" "H4"
        "a member that was not part of the takeover is compared before it counts as current"
    MergeNewEntries "merge-new-entries" "H6"
        "a repair replaces entries of older epochs, and merges those of this epoch by seq"
    CopyAbsent "copy-absent" "H6" "catching up removes what the source does not hold"
    EpochPerIncarnation "epoch-per-incarnation" "H10" "a restarted gateway takes a new epoch"
    DamagedIsNoWitness "damaged-is-no-witness" "H15"
        "a replica that lost entries to corruption counts for no takeover quorum"
    FenceFirst "fence-first" "H15" "after a restart a replica serves a gateway only when that has fenced it again"
    RefuseAfterLoss "refuse-after-loss" "H15"
        "a replica that loses entries while it runs refuses requests until a gateway has listed it again"
    ClearListedDamage "clear-listed-damage" "H15"
        "an adoption clears only the damage that the gateway has listed, and so repaired"
    ForgetAcks "forget-acks" "H15" "what a replica acknowledged before it lost entries does not count any more"
    AdoptAfterWrites "adopt-after-writes" "H15"
        "what was sent to a member before its adoption is durable there before it"
    OwedIsDoubtful "owed-is-doubtful" "-"
        "who is compared with a member that owes a write of a block may hold the newer state of it"
    OldLinksAreDead "old-links-are-dead" "-"
        "a repair sent on a link that broke does not arrive after the next link's fence"
    SameData "same-data" "H16" "every retry of a write sends the same data"
    ReadWaits "read-waits" "H17" "a read waits for writes in flight that it overlaps"
    KeptAreCurrent "kept-are-current" "H9" "a change keeps only members that are current"
    KeptAcknowledge "kept-acknowledge" "H9"
        "while members are attested, a write is acknowledged only when all of them have it"
    KeptHaveAll "kept-have-all" "H9" "a change is sent when every acknowledged write is on all members that are kept"
    ChangeByCurrent "change-by-current" "H8" "a change is refused when a newer epoch was opened"
    AskForOutcome "ask-for-outcome" "H7"
        "the rule for acknowledgements goes back only when the change's outcome is known"
    QuorumKnows "quorum-knows" "H7" "a takeover in a later config hears at least one member that has adopted"
    NewcomerKnowsNothing "newcomer-knows-nothing" "H7" "a newcomer has adopted nothing until it was filled"
    NewcomerMissesOpen "newcomer-misses-open" "H6" "a newcomer misses the blocks of writes that others still owe"
    CommitNeedsAll "commit-needs-all" "H5" "a commit point moves only when every member of the config is complete"
    CommitAfterCopies "commit-after-copies" "H13"
        "a commit point does not move while a copy is on its way to the member"
    WriteAboveCommit "write-above-commit" "H13" "a write at or below the commit point has no effect"
    DropBelowCommit "drop-below-commit" "H13" "a tombstone is dropped only at or below the commit point"
    OpenVersionFirst "open-version-first" "H11" "a version is opened in Raft before the first write at it"
    OpenByCurrent "open-by-current" "H11" "a version is opened only by the current epoch's gateway"
    SealComplete "seal-complete" "H12" "a replica seals a version when its writes are settled and it holds them all"
    ReadSealed "read-sealed" "H12" "a replica serves a snapshot only when it has sealed the version"
    AllocateByCurrent "allocate-by-current" "H14" "chunks are allocated and freed only by the current epoch's gateway"
    CloseBeforeFree "close-before-free" "H14" "a gateway closes a chunk before it asks for it to be freed"
    FreeNeedsAll "free-needs-all" "H15" "a chunk is freed only when every member denies that it holds data"
    MapAfterOpen "map-after-open" "H14" "a takeover fences what the map names after its epoch was committed"
    NewChunkIds "new-chunk-ids" "H14" "the id of a chunk that was freed is never used again"
    PackSealedFirst "pack-sealed-first" "H18" "a pack is committed only when all its fragments are sealed"
    PackCoversWrites "pack-covers-writes" "H18"
        "a pack is committed only if the closed chunk's write counter is the one that the pack covers"
    ClosedUntilOutcome "closed-until-outcome" "H18"
        "a chunk stays closed until the outcome of its pack's commit is known"
    PackByCurrent "pack-by-current" "H18" "a pack is committed only by the current epoch's gateway"
    StaleCommitStops "stale-commit-stops" "H18"
        "a commit with a stale epoch is not refused but stops its gateway, since an earlier attempt may have succeeded"
    RefusalIsFinal "refusal-is-final" "H18"
        "a refused commit drops the reservation, so that no other attempt succeeds afterwards"
    PackAtHeadVersion "pack-at-head-version" "H18"
        "a pack records the head version, and is committed only if the gateway writes at that version"
    UnsealedUntilOutcome "unsealed-until-outcome" "H18"
        "a chunk does not count as sealed until the outcome of its pack's commit is known"
    ReplacedIsNotEmpty "replaced-is-not-empty" "H18"
        "a reader whose chunk or pack was deleted starts over with a new map"
    SuccessorIsKept "successor-is-kept" "H18" "a successor is never freed, since its tombstones hide the pack"
    FinalPointFirst "final-point-first" "-" "a planned promotion needs the final recovery point of this term"
    PromotionAsksPeer "promotion-asks-peer" "-" "a planned promotion needs the other site to be still demoted"
    DemotedIsClosed "demoted-is-closed" "-" "a demoted site accepts no writes"
    PromoteToPoint "promote-to-point" "-" "a promotion returns a standby to its newest recovery point"
    PromotionFences "promotion-fences" "-" "a promotion ends the transfer that the site was receiving"
    TransferFromBase "transfer-from-base" "-" "a transfer first returns the standby to the point that both sites have"
    RejoinKeepsData "rejoin-keeps-data" "-" "a site that rejoins keeps its data in a snapshot"
    FollowAfterFinal "follow-after-final" "-" "a demoted site becomes the standby only if its final point has arrived"
    ReadComplete "read-complete" "-" "a block is read only from a member that neither misses nor owes anything of it"
    ConfirmReads "confirm-reads" "H19"
        "a read completes when min-copies members, or the meta server, have accepted the epoch since it began"
    ConfirmByKept "confirm-by-kept" "H19" "while members are attested, all of them have to confirm a read"
    ConfirmFreedByMeta "confirm-freed-by-meta" "H19" "only the meta server confirms reads of a chunk that may be freed"
    AloneAfterRecord "alone-after-record" "H20"
        "one member acknowledges alone only when the gateway knows that the others are recorded as behind"
    ServeAfterRecord "serve-after-record" "H20"
        "a member that has adopted alone is served only when the others are recorded as behind"
    TakeoverNeedsSole "takeover-needs-sole" "H20" "a takeover needs the member that is not recorded as behind"
    SoleStays "sole-stays" "H20" "the member that is not recorded as behind cannot leave the replica set"
    RestoreWhenAttested "restore-when-attested" "H20"
        "the record of who is behind ends only if two members are attested"
    RaiseWhenAttested "raise-when-attested" "H20" "min-copies is raised only if that many members are attested"
    AttestedAcknowledge "attested-acknowledge" "H20"
        "while the write quorum changes, a write needs the old quorum and all attested members"
    QuorumRaisesConfig "quorum-raises-config" "H20"
        "a change of the write quorum raises the config number, so that a late duplicate has no effect"
}

/// The rules in force: all but those switched off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Rules {
    off: u128,
}

const _: () = assert!(Rule::ALL.len() <= u128::BITS as usize);

impl Rules {
    pub const ALL: Rules = Rules { off: 0 };

    pub fn without(rules: &[Rule]) -> Rules {
        Rules { off: rules.iter().fold(0, |off, rule| off | 1 << *rule as u8) }
    }

    pub fn on(self, rule: Rule) -> bool {
        self.off & (1 << rule as u8) == 0
    }
}

//! Enumerations that stand as numbers on the wire.

macro_rules! codes {
    ($(#[$doc:meta])* $name:ident: $raw:ty { $($(#[$vdoc:meta])* $v:ident = $n:expr),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr($raw)]
        pub enum $name { $($(#[$vdoc])* $v = $n),* }
        impl $name {
            /// The value with this code.
            pub fn from_code(code: $raw) -> Option<$name> {
                match code { $($n => Some($name::$v),)* _ => None }
            }
        }
    };
}

codes!(
    /// Outcome of a request.
    Status: u16 {
        Ok = 0,
        /// The epoch is below the volume's fence: a newer gateway exists. The caller must stop for good.
        Fenced = 1,
        /// The epoch is above the volume's fence: send [`Request::Fence`] first.
        FenceFirst = 2,
        /// No such replica here.
        UnknownReplica = 3,
        /// Not sent any more: the config number is below the replica's.
        StaleConfig = 4,
        /// The replica has not adopted this epoch: it must not be read.
        NotAdopted = 5,
        /// Data did not match its CRC on arrival: send again.
        BadChecksum = 6,
        /// The stored copy is corrupt; another replica has to be asked.
        Corrupt = 7,
        /// The disk failed.
        Io = 8,
        /// No space left on the disk: wait and try again.
        Full = 9,
        /// The request itself is wrong.
        Invalid = 10,
        /// The daemon is stopping or not ready.
        Unavailable = 11,
        /// The replica does not know that it holds the whole snapshot: ask another.
        NotSealed = 12,
        /// The fence is so far above the volume's that nobody can have got there: come nearer in steps.
        FarAhead = 13,
        /// No grant that the caller has presented on this link allows the request.
        Denied = 14,
    }
);

codes!(
    /// What a block's entry says.
    BlockKind: u8 {
        /// Nothing was ever written: reads as zeros.
        Absent = 0,
        /// Written; `crc` covers its 4096 bytes.
        Data = 1,
        /// Discarded or zeroed by a write of its own: reads as zeros, and has an order.
        Zero = 2,
    }
);

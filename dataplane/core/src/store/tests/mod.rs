//! Tests of the whole shard against a plain model, on a disk in memory.

mod aged;
mod bad_blocks;
mod basic;
mod campaign;
mod convert;
mod crash;
mod damage;
mod defragment;
mod discard;
mod full;
mod golden;
mod grow;
mod history;
mod pacing;
mod pages;
mod space;
mod start;
mod starved;
mod superblock;
mod tail;
mod unreadable;
mod versions;
mod world;

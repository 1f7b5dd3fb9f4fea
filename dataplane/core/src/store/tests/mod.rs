//! Tests of the whole shard against a plain model, on a disk in memory.

mod basic;
mod campaign;
mod convert;
mod crash;
mod damage;
mod defragment;
mod full;
mod golden;
mod history;
mod pacing;
mod pages;
mod space;
mod starved;
mod superblock;
mod tail;
mod unreadable;
mod versions;
mod world;

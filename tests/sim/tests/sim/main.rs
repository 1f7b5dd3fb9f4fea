//! The simulator's tests. They share one program, so that they are compiled and linked once.

mod marks;
mod paused;
mod seeds;

//! The compiled part of the TypeScript package `aspen-cluster`.
//!
//! It lets JavaScript begin the operations of the engine's objects, and answers calls with functions of
//! JavaScript. The classes that people use are written in TypeScript, in `../src`.
//!
//! Invariants: no thread of the mesh waits for JavaScript, and the event loop waits for none of them; all that
//! JavaScript has to know reaches it in order, through one function (`courier`).

mod courier;
mod function;
mod object;
mod runtime;
mod values;

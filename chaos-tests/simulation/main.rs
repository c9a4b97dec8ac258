//! Deterministic simulation of the product.

//! The `ullage` binary. The code is in the library, which Cargo can start compiling before the service crates
//! have finished.

use std::process::ExitCode;
use ullage_allocator as _;

fn main() -> ExitCode {
    ullage_cli::run()
}

//! Developer commands. `cargo xtask help` lists them.

fn main() -> std::process::ExitCode {
    xtask::exit_code(xtask::run())
}

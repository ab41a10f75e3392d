//! Replaces the standard library's macros for printing. Commands print what other users and their
//! workloads wrote, and no such text may reverse a line or control the terminal.

#[macro_export]
macro_rules! print {
    ($($part:tt)+) => {
        std::print!("{}", picket_core::visible::lines(&format!($($part)+)))
    };
}

#[macro_export]
macro_rules! println {
    () => {
        std::println!()
    };
    ($($part:tt)+) => {
        std::println!("{}", picket_core::visible::lines(&format!($($part)+)))
    };
}

#[macro_export]
macro_rules! eprint {
    ($($part:tt)+) => {
        std::eprint!("{}", picket_core::visible::lines(&format!($($part)+)))
    };
}

#[macro_export]
macro_rules! eprintln {
    ($($part:tt)+) => {
        std::eprintln!("{}", picket_core::visible::lines(&format!($($part)+)))
    };
}

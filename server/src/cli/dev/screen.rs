//! The output of `holdfast dev`: messages and, on a terminal, a table below them that is redrawn in place.

use std::io::{self, IsTerminal as _, Write as _};

/// Standard output.
pub(super) struct Screen {
    is_terminal: bool,
    /// The number of table lines on the screen.
    drawn: usize,
}

impl Screen {
    pub(super) fn new() -> Self {
        Self {
            is_terminal: io::stdout().is_terminal(),
            drawn: 0,
        }
    }

    /// Returns whether a table can be drawn.
    pub(super) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Prints a permanent message above the table.
    pub(super) fn print(&mut self, text: &str) {
        let erase_table = self.erase_table();
        write(&format!("{erase_table}{text}\n"));
    }

    /// Replaces the table.
    pub(super) fn draw(&mut self, lines: &[String]) {
        let mut text = self.erase_table();
        // Disable line wrapping, or the next redraw would start at the wrong position.
        text.push_str("\x1b[?7l");
        for line in lines {
            text.push_str(line);
            text.push('\n');
        }
        text.push_str("\x1b[?7h");
        write(&text);
        self.drawn = lines.len();
    }

    /// Returns the escape sequence that erases the table and any echoed characters (`^C`).
    fn erase_table(&mut self) -> String {
        match std::mem::take(&mut self.drawn) {
            0 => String::new(),
            lines => format!("\r\x1b[{lines}A\x1b[J"),
        }
    }
}

/// Ignores errors: the nodes keep running if standard output is closed.
fn write(text: &str) {
    let mut stdout = io::stdout();
    let _ = stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush());
}

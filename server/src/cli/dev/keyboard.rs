//! Reads single key presses from the terminal, without waiting for Enter.

use std::io::{self, IsTerminal as _, Stdin};
use std::time::Duration;
use std::{future, thread};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::getpgrp;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// How often a background process checks whether it is in the foreground again.
const FOREGROUND_POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Reads key presses. Restores the terminal on drop.
pub(super) struct Keyboard {
    pressed: UnboundedReceiver<u8>,
    saved_termios: Option<Termios>,
}

impl Keyboard {
    /// Starts reading, unless standard input is not a terminal or the process is in the background.
    pub(super) fn new() -> Self {
        let (sender, pressed) = unbounded_channel();
        let saved_termios = enter_cbreak_mode();
        if saved_termios.is_some() {
            thread::spawn(move || read(&sender));
        }
        Self {
            pressed,
            saved_termios,
        }
    }

    /// Returns whether key presses are being read.
    pub(super) fn is_enabled(&self) -> bool {
        self.saved_termios.is_some()
    }

    /// Waits for the next key.
    pub(super) async fn next(&mut self) -> u8 {
        match self.pressed.recv().await {
            Some(key) => key,
            None => future::pending().await,
        }
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        let stdin = io::stdin();
        if let Some(saved_termios) = &self.saved_termios
            && is_foreground(&stdin)
        {
            // This fails only if the terminal is closed, and then its settings do not matter.
            let _ = tcsetattr(&stdin, OptionalActions::Now, saved_termios);
        }
    }
}

/// Disables line buffering and echo; Ctrl-C still raises a signal. Returns the previous terminal settings.
fn enter_cbreak_mode() -> Option<Termios> {
    let stdin = io::stdin();
    if !stdin.is_terminal() || !is_foreground(&stdin) {
        return None;
    }
    let saved_termios = tcgetattr(&stdin).ok()?;
    let mut settings = saved_termios.clone();
    settings.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
    tcsetattr(&stdin, OptionalActions::Now, &settings).ok()?;
    Some(saved_termios)
}

/// Returns whether this process is in the foreground. A background process is stopped if it uses the terminal.
fn is_foreground(stdin: &Stdin) -> bool {
    tcgetpgrp(stdin).is_ok_and(|group| group == getpgrp())
}

fn read(sender: &UnboundedSender<u8>) {
    let stdin = io::stdin();
    loop {
        let mut fds = [PollFd::new(&stdin, PollFlags::IN)];
        if poll(&mut fds, None).is_err() || !is_foreground(&stdin) {
            thread::sleep(FOREGROUND_POLL_INTERVAL);
            continue;
        }
        let mut bytes = [0; 64];
        match rustix::io::read(&stdin, &mut bytes) {
            Ok(1) if sender.send(bytes[0]).is_ok() => {}
            // Ignore escape sequences (F5, for example) and pasted text, which may contain digits.
            Ok(2..) => {}
            _ => return,
        }
    }
}

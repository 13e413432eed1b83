//! Keys that are pressed at the terminal, each as it comes, without Enter.

use std::io::{self, IsTerminal as _, Stdin};
use std::time::Duration;
use std::{future, thread};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::getpgrp;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// How often a program in the background checks whether it is in the foreground again.
const PAUSE: Duration = Duration::from_millis(300);

/// Reads keys while this lives, then restores the terminal.
pub(super) struct Keys {
    pressed: UnboundedReceiver<u8>,
    before: Option<Termios>,
}

impl Keys {
    /// No keys are read if standard input is not a terminal, or if another program uses it.
    pub(super) fn new() -> Self {
        let (sender, pressed) = unbounded_channel();
        let before = take_terminal();
        if before.is_some() {
            thread::spawn(move || read(&sender));
        }
        Self { pressed, before }
    }

    /// Whether keys are read.
    pub(super) fn are_read(&self) -> bool {
        self.before.is_some()
    }

    /// Waits for the next key.
    pub(super) async fn next(&mut self) -> u8 {
        match self.pressed.recv().await {
            Some(key) => key,
            None => future::pending().await,
        }
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        let stdin = io::stdin();
        if let Some(before) = &self.before
            && is_in_front(&stdin)
        {
            // If this fails, the terminal is closed, and its settings do not matter.
            let _ = tcsetattr(&stdin, OptionalActions::Now, before);
        }
    }
}

/// Makes keys arrive at once and unseen; Ctrl-C stays a signal. Returns the former settings of the terminal.
fn take_terminal() -> Option<Termios> {
    let stdin = io::stdin();
    if !stdin.is_terminal() || !is_in_front(&stdin) {
        return None;
    }
    let before = tcgetattr(&stdin).ok()?;
    let mut settings = before.clone();
    settings.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
    tcsetattr(&stdin, OptionalActions::Now, &settings).ok()?;
    Some(before)
}

/// Whether this program is in the foreground. In the background it would be stopped if it used the terminal.
fn is_in_front(stdin: &Stdin) -> bool {
    tcgetpgrp(stdin).is_ok_and(|group| group == getpgrp())
}

fn read(sender: &UnboundedSender<u8>) {
    let stdin = io::stdin();
    loop {
        let mut wanted = [PollFd::new(&stdin, PollFlags::IN)];
        if poll(&mut wanted, None).is_err() || !is_in_front(&stdin) {
            thread::sleep(PAUSE);
            continue;
        }
        let mut bytes = [0; 64];
        match rustix::io::read(&stdin, &mut bytes) {
            Ok(1) if sender.send(bytes[0]).is_ok() => {}
            // Keys such as F5 send several bytes at once, with digits among them. So does pasted text.
            Ok(2..) => {}
            _ => return,
        }
    }
}

//! CEL, from the parser to evaluation.

use std::sync::{Arc, LazyLock};

use holdfast_machinery::cel::{Budget, DeclType, Program, Variable};
use holdfast_machinery::json::Value;

use super::Harness;
use crate::seeds::{self, input, parse};

pub(super) const HARNESSES: &[(&str, Harness)] = &[("cel", run)];

static SUBJECT: LazyLock<Value> =
    LazyLock::new(|| seeds::read_yaml("server/machinery/tests/cel/input.yaml"));
static DECL_TYPE: LazyLock<Arc<DeclType>> =
    LazyLock::new(|| DeclType::from_schema(&SUBJECT["schema"], false).unwrap());

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let file =
        std::fs::File::open(seeds::path("server/machinery/tests/cel/recorded.json.gz")).unwrap();
    let lines = std::io::read_to_string(flate2::read::GzDecoder::new(file)).unwrap();
    lines
        .lines()
        .map(|line| input("cel", parse(line.as_bytes())["text"].text()))
        .collect()
}

fn run(input: &[u8]) -> usize {
    let evaluate = || {
        let variable = Variable {
            name: "self",
            decl_type: &DECL_TYPE,
            is_optional: false,
        };
        if let Ok(program) = Program::compile(&String::from_utf8_lossy(input), &[variable], true) {
            drop(program.eval(&[Some(&SUBJECT["self"])], &mut Budget::default()));
        }
    };
    // Half of the stack of a request is left for the callers.
    let thread = std::thread::Builder::new().stack_size(holdfast_net::shard::STACK_BYTES / 2);
    std::thread::scope(|scope| {
        thread
            .spawn_scoped(scope, evaluate)
            .unwrap()
            .join()
            .unwrap()
    });
    0
}

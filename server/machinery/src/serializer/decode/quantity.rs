//! Checks the syntax of a quantity such as `500m` or `1Gi`, without computing its value.

/// Upstream's `ErrFormatWrong`.
pub(super) const FORMAT_ERROR: &str =
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'";

const SUFFIX_ERROR: &str = "unable to parse quantity's suffix";

/// Checks a quantity, returning upstream's error message if it is invalid.
pub(super) fn check(text: &str) -> Result<(), &'static str> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let digits_end = unsigned
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(unsigned.len());
    let (number, suffix) = unsigned.split_at(digits_end);
    let letters_end = suffix
        .find(|c: char| !"eEinumkKMGTP".contains(c))
        .unwrap_or(suffix.len());
    let (_, exponent) = suffix.split_at(letters_end);
    let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    let is_well_formed = exponent.bytes().all(|byte| byte.is_ascii_digit());
    if number.is_empty() || number.matches('.').count() > 1 || !is_well_formed {
        return Err(FORMAT_ERROR);
    }
    let is_exponent = suffix
        .strip_prefix(['e', 'E'])
        .is_some_and(|exponent| exponent.parse::<i32>().is_ok());
    const SUFFIXES: [&str; 16] = [
        "", "n", "u", "m", "k", "M", "G", "T", "P", "E", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei",
    ];
    if is_exponent || SUFFIXES.contains(&suffix) {
        Ok(())
    } else {
        Err(SUFFIX_ERROR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_quantities_are_accepted() {
        for text in [
            "1", "+1", "-1.5", ".5", "5.", ".", "1Ki", "500m", "1e3", "1E3", "1E", "1e-3", "12Ei",
        ] {
            assert_eq!(check(text), Ok(()), "{text}");
        }
        for text in ["", "x", "1.2.3", "1e1.5", "1 Gi", "m", "1x"] {
            assert_eq!(check(text), Err(FORMAT_ERROR), "{text}");
        }
        for text in ["1K", "1kk", "1e", "1ki", "1m5"] {
            assert_eq!(check(text), Err(SUFFIX_ERROR), "{text}");
        }
    }
}

//! Regular expressions for topic names in the syntax of RE2, which Kafka uses.
//!
//! The crate `regex` lacks some of that syntax, such as `\Q..\E`, and interprets some differently, such as
//! `[a&&b]`. So a pattern is rewritten, with each literal as an escaped byte. Topic names are ASCII, so the
//! byte 255 stands for all other characters.

use regex::bytes::{Regex, RegexBuilder};

use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::limits::MIB;

/// Maximum size of a compiled pattern.
const PATTERN_BYTES_MAX: usize = MIB;
/// Highest count of a repetition in RE2.
const REPEAT_MAX: u32 = 1000;
const POSIX_CLASSES: &str =
    "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";
/// The Unicode categories and scripts that contain no character allowed in a topic name.
const FOREIGN_CLASSES: &str = "\
    Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid C \
    Canadian_Aboriginal Carian Cc Cf Cham Cherokee Co Coptic Cs Cuneiform Cypriot Cyrillic Deseret \
    Devanagari Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul \
    Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi Inscriptional_Parthian \
    Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Lao Lepcha Limbu Linear_B Lisu Lm Lo Lt \
    Lycian Lydian M Malayalam Mandaic Mc Me Meetei_Mayek Mn Mongolian Myanmar New_Tai_Lue Nko Nl No Ogham \
    Ol_Chiki Old_Italic Old_Persian Old_South_Arabian Old_Turkic Oriya Osmanya Pe Pf Phags_Pa Phoenician Pi \
    Ps Rejang Runic S Samaritan Saurashtra Sc Shavian Sinhala Sk Sm So Sundanese Syloti_Nagri Syriac \
    Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Unknown \
    Vai Yi Z Zl Zp Zs";

/// The result of parsing. The error says which syntax rule is broken.
type Parsed<T> = Result<T, &'static str>;

struct Parser<'a> {
    rest: &'a str,
    /// The number of open groups.
    depth: usize,
}

/// Compiles an RE2 pattern into a regular expression that matches only whole names.
pub(crate) fn compile(pattern: &str) -> Result<Regex, Refusal> {
    let invalid = |why: &str| {
        Refusal::new(
            ErrorCode::InvalidRegularExpression,
            format!("`{pattern}` is not a valid pattern: {why}"),
        )
    };
    let rewritten = Parser { rest: pattern, depth: 0 }.rewrite().map_err(invalid)?;
    let regex =
        RegexBuilder::new(&format!("^(?:{rewritten})$")).unicode(false).size_limit(PATTERN_BYTES_MAX).build();
    // The other lines of the error show the rewritten pattern.
    regex.map_err(|error| invalid(error.to_string().lines().last().unwrap_or_default()))
}

impl<'a> Parser<'a> {
    fn rewrite(mut self) -> Parsed<String> {
        let mut output = String::new();
        while !self.rest.is_empty() {
            let Some(repetition) = self.repetition()? else {
                output += &self.element()?;
                continue;
            };
            // Laziness does not change whether a whole name matches.
            self.skip("?");
            if self.repetition()?.is_some() {
                return Err("a repetition is repeated");
            }
            output += repetition;
        }
        Ok(output)
    }

    /// Consumes `*`, `+`, `?` or counts in braces. Other braces are literals.
    fn repetition(&mut self) -> Parsed<Option<&'a str>> {
        if self.rest.starts_with(['*', '+', '?']) {
            return Ok(Some(self.take(1)));
        }
        let Some(inner) = self.rest.strip_prefix('{') else { return Ok(None) };
        let after = inner.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == ',');
        let counts = &inner[..inner.len() - after.len()];
        let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
        let is_count = |text: &str| text == "0" || !text.starts_with('0') && !text.contains(',');
        if !after.starts_with('}') || least.is_empty() || !is_count(least) || !is_count(most) {
            return Ok(None);
        }
        let fits = |text: &str| text.is_empty() || text.parse().is_ok_and(|count: u32| count <= REPEAT_MAX);
        if fits(least) && fits(most) {
            Ok(Some(self.take(counts.len() + 2)))
        } else {
            Err("a count is too high")
        }
    }

    fn element(&mut self) -> Parsed<String> {
        if let Some(same) =
            [".", "^", "$", "|", r"\A", r"\z", r"\b", r"\B"].into_iter().find(|one| self.skip(one))
        {
            Ok(same.to_owned())
        } else if self.skip(r"\Q") {
            let quoted = self.until(r"\E").unwrap_or_else(|_| self.take(self.rest.len()));
            Ok(quoted.chars().map(|letter| byte(letter.into())).collect())
        } else if self.skip("(") {
            self.group()
        } else if self.skip(")") {
            self.depth = self.depth.checked_sub(1).ok_or("a parenthesis closes no group")?;
            Ok(")".to_owned())
        } else if self.skip("[") {
            self.class()
        } else if let Some(class) = self.named_class()? {
            Ok(class)
        } else {
            self.literal().map(byte)
        }
    }

    fn group(&mut self) -> Parsed<String> {
        self.depth += 1;
        if self.skip("?P<") || self.skip("?<") {
            let name = self.until(">")?;
            let is_word =
                !name.is_empty() && name.bytes().all(|one| one.is_ascii_alphanumeric() || one == b'_');
            // The crate `regex` rejects a name that begins with a digit.
            return if is_word { Ok(format!("(?P<_{name}>")) } else { Err("a group has an invalid name") };
        }
        if !self.skip("?") {
            return Ok("(?:".to_owned());
        }
        let flags = self.take(self.rest.find([':', ')']).ok_or("a group does not end")?);
        let (set, cleared) = flags.split_once('-').unwrap_or((flags, ""));
        if flags.ends_with('-') || !set.chars().chain(cleared.chars()).all(|flag| "imsU".contains(flag)) {
            return Err("RE2 does not have this kind of group");
        }
        // The other flags concern line breaks and laziness.
        let case = match (set.contains('i'), cleared.contains('i')) {
            (_, true) => "-i",
            (true, _) => "i",
            _ => "",
        };
        if self.take(1) == ":" {
            return Ok(format!("(?{case}:"));
        }
        self.depth -= 1;
        Ok(if case.is_empty() { String::new() } else { format!("(?{case})") })
    }

    fn class(&mut self) -> Parsed<String> {
        let negation = if self.skip("^") { "^" } else { "" };
        let mut items = String::new();
        // A bracket in the first place is a literal.
        while items.is_empty() || !self.skip("]") {
            if self.rest.starts_with("[:")
                && let Ok(start) = self.until(":]")
            {
                let name = start.strip_prefix("[:^").or(start.strip_prefix("[:"));
                POSIX_CLASSES.split(' ').find(|known| Some(*known) == name).ok_or("a class is unknown")?;
                items.extend([start, ":]"]);
            } else if let Some(class) = self.named_class()? {
                items += &class;
            } else {
                let low = self.literal()?;
                let high = if !self.rest.starts_with("-]") && self.skip("-") { self.literal()? } else { low };
                if high < low {
                    return Err("a range ends before it begins");
                }
                items.extend([&byte(low), "-", &byte(high)]);
            }
        }
        Ok(format!("[{negation}{items}]"))
    }

    /// Consumes a class such as `\d` or `\p{Lu}`.
    fn named_class(&mut self) -> Parsed<Option<String>> {
        if let Some(same) = [r"\d", r"\D", r"\s", r"\S", r"\w", r"\W"].into_iter().find(|one| self.skip(one))
        {
            return Ok(Some(same.to_owned()));
        }
        let mut is_negated = self.skip(r"\P");
        if !is_negated && !self.skip(r"\p") {
            return Ok(None);
        }
        let name = if self.skip("{") {
            is_negated ^= self.skip("^");
            self.until("}")?
        } else {
            self.take(1)
        };
        let items = match name {
            "Any" => r"\x00-\xff",
            "L" | "Latin" => "A-Za-z",
            "Lu" => "A-Z",
            "Ll" => "a-z",
            "N" | "Nd" => "0-9",
            "Common" => r"0-9._\-",
            "P" => r"._\-",
            "Pc" => "_",
            "Pd" => r"\-",
            "Po" => ".",
            _ if FOREIGN_CLASSES.split(' ').any(|known| known == name) => r"\xff",
            _ => return Err("a class is unknown"),
        };
        Ok(Some(format!("[{}{items}]", if is_negated { "^" } else { "" })))
    }

    /// Consumes a character or its escape, and returns its code point.
    fn literal(&mut self) -> Parsed<u32> {
        const INVALID: &str = "an escape is invalid";
        if !self.skip("\\") {
            return self.letter().map(u32::from);
        }
        let octal_count = self.rest.chars().take(3).take_while(|digit| digit.is_digit(8)).count();
        // Another single digit would be a backreference.
        if octal_count > 1 || self.rest.starts_with('0') {
            return u32::from_str_radix(self.take(octal_count), 8).map_err(|_| INVALID);
        }
        match self.letter()? {
            'x' => {
                let digits = if self.skip("{") {
                    self.until("}")?.to_owned()
                } else {
                    String::from_iter([self.letter()?, self.letter()?])
                };
                let code = u32::from_str_radix(&digits, 16).ok();
                code.filter(|code| !digits.starts_with('+') && *code <= char::MAX.into()).ok_or(INVALID)
            }
            'a' => Ok(0x07),
            't' => Ok(0x09),
            'n' => Ok(0x0a),
            'v' => Ok(0x0b),
            'f' => Ok(0x0c),
            'r' => Ok(0x0d),
            letter if letter.is_ascii_alphanumeric() => Err(INVALID),
            letter => Ok(letter.into()),
        }
    }

    fn letter(&mut self) -> Parsed<char> {
        self.take(1).chars().next().ok_or("it ends too early")
    }

    /// Consumes the input up to and including `end`, and returns what precedes `end`.
    fn until(&mut self, end: &str) -> Parsed<&'a str> {
        let (before, after) = self.rest.split_once(end).ok_or("it ends too early")?;
        self.rest = after;
        Ok(before)
    }

    /// Consumes `bytes`, rounded up to a character boundary, or fewer at the end of the input.
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, after) = self.rest.split_at(self.rest.ceil_char_boundary(bytes));
        self.rest = after;
        taken
    }

    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|after| self.rest = after).is_some()
    }
}

fn byte(code: u32) -> String {
    format!(r"\x{:02x}", code.min(0xff))
}

#[cfg(test)]
mod tests {
    use super::compile;

    #[test]
    fn a_pattern_means_what_it_means_in_re2() {
        for (pattern, matching, other) in [
            (r"\Qa.b\E.*", "a.bc", "axbc"),
            (r"x\Q.", "x.", "xy"),
            (r"\Qab\E+", "abb", "abab"),
            (r"\pL+\p{Pd}\p{^Greek}\PL", "aB-c1", "aB-cd"),
            (r"[a&&b][[c]", "bc", "cc"),
            (r"[\w-.]+", "a-.", ""),
            (r"[]a-é][^[:digit:]]", "za", "z1"),
            (r"\141\x62\x{63}\_", "abc_", "abc"),
            (r"a{,2}|{|b{2}", "bb", "aa"),
            (r"\<a|b", "b", "a"),
            (r"(?is)a(?-i:b)(?P<1>c)", "AbC", "ABC"),
        ] {
            let regex = compile(pattern).unwrap();
            assert!(regex.is_match(matching.as_bytes()) && !regex.is_match(other.as_bytes()), "{pattern}");
        }
    }

    #[test]
    fn what_re2_rejects_is_rejected() {
        for pattern in r"a)|(b (a [a a++ * a{1001} (?=a) (?x)a (a)\1 \p{Alpha} [[:no:]] [b-a] \E \".split(' ')
        {
            assert!(compile(pattern).is_err(), "{pattern}");
        }
    }
}

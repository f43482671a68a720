//! Multiplies a regular expression out into alternatives without groups. Pure.
//!
//! It takes only syntax that means the same in RabbitMQ's dialect, PCRE, and in that of `NamePattern`.

/// Alternatives of one expression: as many as a user may have rules.
const ALTERNATIVES_MAX: usize = 256;
/// Groups inside each other.
const DEPTH_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Token {
    Start,
    End,
    Literal(char),
    /// `.`
    AnyOne,
    /// `.*`
    Anything,
    /// Something that is not multiplied out, such as `\d` or `a{2,}`.
    Other,
}

pub(super) type Alternatives = Vec<Vec<Token>>;

/// The part of an expression that is not read yet. Its methods return `None` for other syntax.
pub(super) struct Expander<'a>(pub(super) &'a str);

impl Expander<'_> {
    pub(super) fn skip(&mut self, prefix: &str) -> bool {
        self.0.strip_prefix(prefix).map(|rest| self.0 = rest).is_some()
    }

    /// Reads up to the end, or up to the `)` of the group at this depth.
    pub(super) fn alternatives(&mut self, depth: usize) -> Option<Alternatives> {
        let mut all = self.sequence(depth)?;
        while self.skip("|") && all.len() <= ALTERNATIVES_MAX {
            all.extend(self.sequence(depth)?);
        }
        (all.len() <= ALTERNATIVES_MAX).then_some(all)
    }

    fn sequence(&mut self, depth: usize) -> Option<Alternatives> {
        let mut all = vec![Vec::new()];
        while !self.0.is_empty() && !self.0.starts_with(['|', ')']) {
            let atom = self.atom(depth)?;
            let tails = self.repeat(atom)?;
            if all.len() * tails.len() > ALTERNATIVES_MAX {
                return None;
            }
            all = all.iter().flat_map(|head| tails.iter().map(|tail| [&head[..], tail].concat())).collect();
        }
        Some(all)
    }

    fn atom(&mut self, depth: usize) -> Option<Alternatives> {
        let token = match self.next()? {
            '(' if depth < DEPTH_MAX => {
                self.skip("?:");
                return self.alternatives(depth + 1).filter(|_| self.skip(")"));
            }
            '[' => return self.class(),
            '^' => Token::Start,
            '$' => Token::End,
            '.' => Token::AnyOne,
            '\\' => match self.next()? {
                'd' | 'w' => Token::Other,
                escaped if escaped.is_ascii_punctuation() => Token::Literal(escaped),
                _ => return None,
            },
            '(' | '*' | '+' | '?' | '{' | '}' | ']' => return None,
            // RabbitMQ would repeat only the last byte.
            wide if !wide.is_ascii() && self.0.starts_with(['*', '+', '?', '{']) => return None,
            literal => Token::Literal(literal),
        };
        Some(vec![vec![token]])
    }

    fn class(&mut self) -> Option<Alternatives> {
        let (members, rest) = self.0.split_once(']')?;
        self.0 = rest;
        let members = members.replace(r"\.", ".");
        let plain = members.replace(r"\d", "0").replace(r"\w", "0").replace(r"\-", "_");
        let plain = plain.strip_prefix('^').unwrap_or(plain.as_str());
        let is_simple = |member: char| member.is_ascii_alphanumeric() || "._-:/@".contains(member);
        if plain.is_empty() || plain.contains("--") || !plain.chars().all(is_simple) {
            return None;
        }
        if plain != members || plain.trim_matches('-').contains('-') {
            return Some(vec![vec![Token::Other]]);
        }
        Some(plain.chars().map(|member| vec![Token::Literal(member)]).collect())
    }

    fn repeat(&mut self, mut atom: Alternatives) -> Option<Alternatives> {
        let is_any = atom == [[Token::AnyOne]];
        if self.skip("?") {
            atom.push(Vec::new());
        } else if self.skip("*") {
            atom = if is_any { vec![vec![Token::Anything]] } else { vec![vec![], vec![Token::Other]] };
        } else if self.skip("+") {
            atom = vec![if is_any { vec![Token::AnyOne, Token::Anything] } else { vec![Token::Other] }];
        } else if self.skip("{") {
            let (counts, rest) = self.0.split_once('}')?;
            counts.split_terminator(',').try_for_each(|count| count.parse::<u8>().ok().map(drop))?;
            self.0 = rest;
            atom = vec![vec![Token::Other]];
        }
        Some(atom)
    }

    fn next(&mut self) -> Option<char> {
        let first = self.0.chars().next()?;
        self.0 = &self.0[first.len_utf8()..];
        Some(first)
    }
}

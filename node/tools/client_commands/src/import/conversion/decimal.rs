//! Reads amounts as spreadsheets and banks write them. The digits never pass through a float.

use super::Misfit;

/// An amount of a file.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::import) struct Amount<'a> {
    /// The amount as a JSON number without an exponent.
    pub(in crate::import) plain: String,
    pub(super) currency: Option<&'a str>,
}

/// Parses an amount. Without a decimal mark, the text must show which one it has.
pub(in crate::import) fn parse(text: &str, mark: Option<char>) -> Result<Amount<'_>, Misfit> {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let first = text.find(is_digit).ok_or(Misfit::Amount)?;
    // The point of kr.100 ends an abbreviation.
    let unit = text[..first].strip_suffix(['.', ',']);
    let start = first - usize::from(unit.is_some_and(|it| !it.ends_with(char::is_alphabetic)));
    let end = text.rfind(is_digit).unwrap_or(first) + 1;
    let (before, after) = (&text[..start], &text[end..]);

    let is_sign = |letter: char| "+-\u{2212}()".contains(letter);
    let signs = String::from_iter(
        before
            .chars()
            .chain(after.chars())
            .filter(|it| is_sign(*it)),
    );
    let sign = match signs.as_str() {
        "" | "+" => "",
        "-" | "\u{2212}" => "-",
        "()" if before.contains('(') && after.contains(')') => "-",
        _ => return Err(Misfit::Amount),
    };
    let is_around = |letter: char| is_sign(letter) || letter.is_whitespace();
    let currency = match (
        before.trim_matches(is_around),
        after.trim_matches(is_around),
    ) {
        ("", "") => None,
        (unit, "") | ("", unit) if is_currency(unit) => Some(unit),
        // Only before the number: 5M$ is five million.
        (unit @ ("R$" | "US$" | "A$" | "C$" | "CA$" | "HK$" | "NZ$"), "") => Some(unit),
        _ => return Err(Misfit::Amount),
    };
    let plain = format!("{sign}{}", unsigned(&text[start..end], mark)?);
    Ok(Amount { plain, currency })
}

fn is_currency(unit: &str) -> bool {
    let is_symbol = |letter| matches!(letter, '$' | '£' | '¥' | '円' | '元' | '₠'..='\u{20cf}');
    let is_code = unit.len() == 3 && CURRENCIES.split(' ').any(|code| code == unit);
    is_code || unit.strip_prefix(is_symbol) == Some("") || ["kr", "zł", "Kč", "Ft"].contains(&unit)
}

fn unsigned(number: &str, mark: Option<char>) -> Result<String, Misfit> {
    let (number, exponent) = match number.split_once(['e', 'E']) {
        Some((number, exponent)) => (number, Some(exponent)),
        None => (number, None),
    };
    let mark = match (mark, exponent) {
        (Some(mark), _) => Some(mark),
        (None, Some(_)) => number.chars().find(|letter| matches!(letter, '.' | ',')),
        (None, None) => mark_of(number)?,
    };
    let split = mark.and_then(|mark| number.split_once(mark));
    let (whole, fraction) = split.unwrap_or((number, ""));
    let whole = without_groups(whole).filter(|_| is_digits(fraction));
    let whole = whole.ok_or(Misfit::Amount)?;
    let exponent = exponent.map_or(Ok(0), str::parse::<i8>);
    let exponent = exponent.map_err(|_other| Misfit::Amount)?;
    // Zeros on one side give the point room to move.
    let zeros = usize::from(exponent.unsigned_abs());
    let (digits, point) = if exponent < 0 {
        ("0".repeat(zeros) + &whole + fraction, whole.len())
    } else {
        (format!("{whole}{fraction:0<zeros$}"), whole.len() + zeros)
    };
    let (whole, fraction) = digits.split_at(point);
    let point = if fraction.is_empty() { "" } else { "." };
    let whole = whole.trim_start_matches('0');
    Ok(format!("{whole:0>1}{point}{fraction}"))
}

/// Returns the decimal mark of a number, if it has one.
fn mark_of(number: &str) -> Result<Option<char>, Misfit> {
    let Some(mark) = number.chars().rfind(|letter| matches!(letter, '.' | ',')) else {
        return Ok(None);
    };
    let (whole, fraction) = number.rsplit_once(mark).unwrap_or_default();
    if whole.contains(mark) {
        Ok(None)
    } else if is_digits(whole) && fraction.len() == 3 && without_groups(number).is_some() {
        Err(Misfit::Mark)
    } else {
        Ok(Some(mark))
    }
}

/// Removes the separators of thousands, if they stand where such separators do.
fn without_groups(whole: &str) -> Option<String> {
    let Some(separator) = whole.chars().find(|letter| !letter.is_ascii_digit()) else {
        return Some(whole.to_owned());
    };
    let groups = Vec::from_iter(whole.split(separator));
    let [first, middle @ .., last] = &groups[..] else {
        return None;
    };
    // India has groups of two, as in 12,34,567.
    let is_grouped = ".,' \u{2019}\u{a0}\u{202f}\u{2009}".contains(separator)
        && (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && middle.iter().all(|group| (2..=3).contains(&group.len()))
        && last.len() == 3;
    Some(groups.concat()).filter(|digits| is_grouped && is_digits(digits))
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The codes of ISO 4217. Other capitals may change the amount, as in 1.5 MIO.
const CURRENCIES: &str = "\
    AED AFN ALL AMD ANG AOA ARS AUD AWG AZN BAM BBD BDT BGN BHD BIF BMD BND BOB BRL BSD BTN BWP \
    BYN BZD CAD CDF CHF CLP CNY COP CRC CUP CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD FKP GBP \
    GEL GHS GIP GMD GNF GTQ GYD HKD HNL HRK HTG HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS \
    KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR LRD LSL LYD MAD MDL MGA MKD MMK MNT MOP MRU MUR MVR \
    MWK MXN MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN PGK PHP PKR PLN PYG QAR RON RSD RUB RWF \
    SAR SBD SCR SDG SEK SGD SHP SLE SOS SRD SSP STN SVC SYP SZL THB TJS TMT TND TOP TRY TTD TWD \
    TZS UAH UGX USD UYU UZS VES VND VUV WST XAF XCD XCG XOF XPF YER ZAR ZMW ZWG";

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::{Misfit, parse};

    #[test]
    fn amounts_become_plain_decimals() {
        for (text, mark, plain) in [
            ("-62,3", None, "-62.3"),
            ("$2.39", None, "2.39"),
            ("($1,250.00)", None, "-1250.00"),
            ("1.234.567,80- EUR", None, "-1234567.80"),
            ("\u{2212}1\u{a0}234,567 €", None, "-1234.567"),
            ("12,34,567", None, "1234567"),
            ("0,125", None, "0.125"),
            (".5", None, "0.5"),
            ("+007", None, "7"),
            ("1.250E+04", None, "12500"),
            ("1,5e-3", None, "0.0015"),
            ("1,250", Some('.'), "1250"),
            ("1,250", Some(','), "1.250"),
        ] {
            assert_eq!(parse(text, mark).unwrap().plain, plain, "{text}");
        }
    }

    #[test]
    fn doubtful_amounts_are_refused() {
        assert_eq!(parse("1,250", None), Err(Misfit::Mark));
        assert_eq!(parse("1.5", Some(',')), Err(Misfit::Amount));
        for text in [
            "5%", "$5M", "5M$", "12 CR", "-5-", "1,2,3", "1-2", "n/a", "kr.100", "1.5 MIO",
        ] {
            assert_eq!(parse(text, None), Err(Misfit::Amount), "{text}");
        }
    }

    proptest! {
        #[test]
        fn every_amount_is_a_json_number(text in "[-0-3.,eE €()]{0,8}") {
            if let Ok(amount) = parse(&text, None) {
                serde_json::from_str::<f64>(&amount.plain).unwrap();
            }
        }
    }
}

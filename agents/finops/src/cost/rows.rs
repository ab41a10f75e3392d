//! Reads a CSV file row by row, so that its size does not matter.

use std::borrow::Cow;
use std::io::{Cursor, Read};

/// The header must lie within this many bytes. Title rows may precede it.
const HEAD_BYTES: u64 = 64 << 10;
/// A missing quote would otherwise make the rest of the file one row.
const ROW_BYTES_MAX: u64 = 1 << 20;
/// Follows the file. It becomes a row of its own, unless the file ends within quotes, which the
/// parser accepts.
const END_MARK: &[u8] = b"\n\0";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// A column of each provider's own format, and the way to get FOCUS there.
const OTHER_BILLS: [(&str, &str); 4] = [
    (
        "unblendedcost",
        "AWS's Cost and Usage Report; in Data Exports, create an export of the FOCUS table as gzip CSV",
    ),
    ("costinbillingcurrency", AZURE_BILL),
    ("pretaxcost", AZURE_BILL),
    (
        "usagestart",
        "Google's billing export; export the FOCUS view in BigQuery as CSV",
    ),
];
const AZURE_BILL: &str =
    "Azure's cost details; in Cost Management, create an export of the type FOCUS as CSV";

/// Why a bill or a price sheet cannot be used. The message follows the file's name.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot be read: {0}")]
    Unreadable(String),
    #[error("{0}")]
    Whole(String),
    #[error("row {row}: {why}")]
    Row { row: usize, why: String },
}

/// The names that a column may have. Messages use the first.
pub(super) type Column = &'static [&'static str];

/// Calls `take` with each row's cells in these columns, of which the first `required` must exist. A
/// missing column and `NULL` are empty cells.
pub(super) fn read_rows<const N: usize>(
    input: &mut dyn Read,
    columns: [Column; N],
    required: usize,
    mut take: impl FnMut([&str; N]) -> Result<(), String>,
) -> Result<(), FileError> {
    let mut input = decompress(input)?;
    let head = read_up_to(&mut input, HEAD_BYTES)?;
    let (start, separator) = find_header(&head, &columns[..required])?;
    let mut row = head[..start].iter().filter(|byte| **byte == b'\n').count();
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(
            Read::chain(&head[start..], input)
                .chain(END_MARK)
                .take(ROW_BYTES_MAX),
        );
    let mut record = csv::ByteRecord::new();
    let mut header: Option<(usize, [Option<usize>; N])> = None;
    loop {
        row += 1;
        let failed = |why: String| FileError::Row { row, why };
        reader.get_mut().set_limit(ROW_BYTES_MAX);
        let has_row = reader.read_byte_record(&mut record).map_err(unreadable)?;
        if reader.get_ref().limit() == 0 {
            let why = "it is longer than 1 MiB; a closing quote may be missing";
            return Err(failed(why.to_owned()));
        }
        if !has_row {
            return Ok(());
        }
        if record.as_slice().ends_with(END_MARK) {
            let why = "a quote is never closed; if the file is cut off, download it again";
            return Err(failed(why.to_owned()));
        }
        let Some((width, places)) = header else {
            let names: Vec<_> = record.iter().map(plain_name).collect();
            header = Some((names.len(), columns.map(|column| place_of(column, &names))));
            continue;
        };
        if record.as_slice().trim_ascii().is_empty() || record.as_slice() == &END_MARK[1..] {
            continue;
        }
        if record.len() != width {
            return Err(failed(format!(
                "it has {} cells and the header has {width}; the file is cut off, or a cell with \
                 `{}` lacks quotes",
                record.len(),
                char::from(separator)
            )));
        }
        let cells = places.map(|place| text_of(place.map_or(&[][..], |place| &record[place])));
        take(cells.each_ref().map(|cell| &**cell)).map_err(failed)?;
    }
}

fn unreadable(error: impl std::fmt::Display) -> FileError {
    FileError::Unreadable(format!(
        "{error}; if it is damaged or cut off, download it again"
    ))
}

fn read_up_to(input: &mut dyn Read, bytes: u64) -> Result<Vec<u8>, FileError> {
    let mut read = Vec::new();
    let done = Read::take(input, bytes).read_to_end(&mut read);
    done.map(|_| read).map_err(unreadable)
}

fn decompress<'a>(input: &'a mut dyn Read) -> Result<Box<dyn Read + 'a>, FileError> {
    let magic = read_up_to(input, 2)?;
    let is_gzip = magic == GZIP_MAGIC;
    let whole = Cursor::new(magic).chain(input);
    if is_gzip {
        return Ok(Box::new(flate2::read::MultiGzDecoder::new(whole)));
    }
    Ok(Box::new(whole))
}

/// Returns the position and the separator of the first line that names all these columns.
fn find_header(head: &[u8], required: &[Column]) -> Result<(usize, u8), FileError> {
    let refused = |why: &str| Err(FileError::Whole(why.to_owned()));
    match head {
        [] => return refused("is empty"),
        [b'P', b'A', b'R', b'1', ..] => {
            return refused("is a Parquet file; choose CSV as the format of the export");
        }
        [b'O', b'b', b'j', 1, ..] => {
            return refused("is an Avro file; choose CSV as the format of the export");
        }
        [b'P', b'K', 3, 4, ..] => {
            return refused("is a workbook or ZIP file; unpack it, or save it as CSV");
        }
        [0xd0, 0xcf, 0x11, ..] => return refused("is a workbook; save it as CSV"),
        [b'%', b'P', b'D', b'F', ..] => {
            return refused("is a PDF; create an export in the FOCUS format, as CSV");
        }
        [b'B', b'Z', b'h', ..]
        | [0xfd, b'7', b'z', ..]
        | [0x28, 0xb5, 0x2f, 0xfd, ..]
        | [0x1f, 0x8b, ..] => {
            return refused("is compressed in another way than once with gzip; unpack it");
        }
        [b'{' | b'[', ..] => return refused("is JSON; choose CSV as the format of the export"),
        [b'<', ..] => {
            return refused(
                "is XML or a web page, perhaps the error of a download; download it again",
            );
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..] => {
            return refused("is UTF-16 or no text; save it as CSV in UTF-8");
        }
        _ => {}
    }
    let mut fewest: Vec<&str> = required.iter().map(|column| column[0]).collect();
    let mut start = 0;
    for line in head.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        for separator in *b",;\t" {
            let cells = line.split(|byte| *byte == separator);
            let names: Vec<_> = cells.map(plain_name).collect();
            let columns = required.iter().copied();
            let missing = columns.filter(|&column| place_of(column, &names).is_none());
            let missing: Vec<&str> = missing.map(|column| column[0]).collect();
            if missing.is_empty() {
                return Ok((start, separator));
            }
            if missing.len() < fewest.len() {
                fewest = missing;
            }
        }
        start += line.len();
    }
    let plain = String::from_utf8_lossy(&plain_name(head)).into_owned();
    if let Some((_, what)) = OTHER_BILLS
        .iter()
        .find(|(column, _)| plain.contains(column))
    {
        return refused(&format!("is not in the FOCUS format, but {what}"));
    }
    refused(&format!(
        "has no header with {}; the header must be separated by commas, semicolons or tabs",
        fewest.join(" and ")
    ))
}

/// Drops letter case, spaces, quotes and a byte-order mark.
fn plain_name(name: &[u8]) -> Vec<u8> {
    let letters = name.iter().filter(|byte| byte.is_ascii_alphanumeric());
    letters.map(u8::to_ascii_lowercase).collect()
}

fn place_of(column: Column, names: &[Vec<u8>]) -> Option<usize> {
    let mut wanted = column.iter().map(|name| plain_name(name.as_bytes()));
    wanted.find_map(|wanted| names.iter().position(|name| *name == wanted))
}

fn text_of(cell: &[u8]) -> Cow<'_, str> {
    match cell.trim_ascii() {
        null if null.eq_ignore_ascii_case(b"null") => Cow::Borrowed(""),
        text => String::from_utf8_lossy(text),
    }
}

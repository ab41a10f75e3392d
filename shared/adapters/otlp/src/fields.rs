//! Reads the fields of a protobuf message in place. Generated code would copy every label.

/// The value of a field.
#[derive(Copy, Clone, Debug)]
pub(super) enum Field<'a> {
    Varint(u64),
    Fixed64(u64),
    Fixed32,
    Bytes(&'a [u8]),
}

const WRONG_TYPE: &str = "a field has the wrong type";
const CUT_OFF: &str = "a field is cut off";

impl<'a> Field<'a> {
    /// Removes a field from the front of `rest`, and returns it with its number.
    #[inline(always)]
    pub(super) fn take(rest: &mut &'a [u8]) -> Result<(u64, Self), &'static str> {
        let key = take_varint(rest)?;
        let field = match key & 7 {
            _ if key < 8 => return Err("a field has the number 0"),
            0 => Self::Varint(take_varint(rest)?),
            1 => Self::Fixed64(u64::from_le_bytes(take_array(rest)?)),
            2 => {
                let length = usize::try_from(take_varint(rest)?).map_err(|_| CUT_OFF)?;
                let (bytes, after) = rest.split_at_checked(length).ok_or(CUT_OFF)?;
                *rest = after;
                Self::Bytes(bytes)
            }
            5 => take_array::<4>(rest).map(|_| Self::Fixed32)?,
            _ => return Err("a field has an unknown type"),
        };
        Ok((key >> 3, field))
    }

    #[inline]
    pub(super) const fn bytes(self) -> Result<&'a [u8], &'static str> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            _ => Err(WRONG_TYPE),
        }
    }

    #[inline]
    pub(super) const fn varint(self) -> Result<u64, &'static str> {
        match self {
            Self::Varint(number) => Ok(number),
            _ => Err(WRONG_TYPE),
        }
    }

    #[inline]
    pub(super) const fn double(self) -> Result<f64, &'static str> {
        match self {
            Self::Fixed64(bits) => Ok(f64::from_bits(bits)),
            _ => Err(WRONG_TYPE),
        }
    }

    /// Appends the numbers of a repeated field, which may come singly or packed.
    pub(super) fn append_varints(self, numbers: &mut Vec<u64>) -> Result<(), &'static str> {
        let Self::Bytes(mut rest) = self else {
            return self.varint().map(|number| numbers.push(number));
        };
        while !rest.is_empty() {
            numbers.push(take_varint(&mut rest)?);
        }
        Ok(())
    }
}

#[inline]
fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], &'static str> {
    let (bytes, after) = rest.split_first_chunk().ok_or(CUT_OFF)?;
    *rest = after;
    Ok(*bytes)
}

#[inline(always)]
fn take_varint(rest: &mut &[u8]) -> Result<u64, &'static str> {
    if let [byte @ 0..0x80, after @ ..] = *rest {
        *rest = after;
        return Ok(u64::from(*byte));
    }
    prost::encoding::decode_varint(rest).map_err(|_| "a number is invalid")
}

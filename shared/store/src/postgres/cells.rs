//! Converts cells to and from the types of PostgreSQL.

use crate::sql::Cell;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Error, Row};

pub fn to_parameter(cell: &Cell) -> &(dyn ToSql + Sync) {
    match cell {
        Cell::Text(text) => text,
        Cell::Number(number) => number,
        Cell::Real(number) => number,
        Cell::Null => &None::<&str>,
    }
}

pub fn to_parameters(cells: &[Cell]) -> Vec<&(dyn ToSql + Sync)> {
    cells.iter().map(to_parameter).collect()
}

pub fn row_to_cells(row: &Row) -> Result<Vec<Cell>, Error> {
    let cell = |index: usize| {
        let cell = match *row.columns()[index].type_() {
            Type::INT8 => row.try_get::<_, Option<_>>(index)?.map(Cell::Number),
            Type::FLOAT8 => row.try_get::<_, Option<_>>(index)?.map(Cell::Real),
            _ => row.try_get::<_, Option<_>>(index)?.map(Cell::Text),
        };
        Ok(cell.unwrap_or(Cell::Null))
    };
    (0..row.len()).map(cell).collect()
}

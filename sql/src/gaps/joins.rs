//! Refuses `USING` and `NATURAL`. DataFusion does not merge their columns: the plain name may mean the column
//! of either side, or one of an outer query.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::JoinOperator::{
    FullOuter, Inner, Join, Left, LeftAnti, LeftOuter, LeftSemi, Right, RightAnti, RightOuter,
    RightSemi,
};
use datafusion::sql::sqlparser::ast::{JoinConstraint, TableWithJoins};

pub(super) fn check(from: &TableWithJoins) -> ControlFlow<&'static str> {
    for join in &from.joins {
        if let Join(it) | Inner(it) | Left(it) | LeftOuter(it) | Right(it) | RightOuter(it)
        | FullOuter(it) | LeftSemi(it) | RightSemi(it) | LeftAnti(it) | RightAnti(it) =
            &join.join_operator
            && matches!(it, JoinConstraint::Using(_) | JoinConstraint::Natural)
        {
            return Break("a join with USING or NATURAL. Write ON a.key = b.key");
        }
    }
    Continue(())
}

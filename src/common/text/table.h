// Formats text in aligned columns.
#pragma once

#include <string>
#include <vector>

namespace assent::ctl {

using TableRow = std::vector<std::string>;

// Formats `rows` as a table whose first row is the heading. There must be at least one row, and all
// rows must have the same length. Columns are separated by two spaces, and columns of numbers are
// right-aligned.
std::string format_table(const std::vector<TableRow>& rows);

}  // namespace assent::ctl

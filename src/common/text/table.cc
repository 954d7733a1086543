#include "common/text/table.h"

#include <fmt/format.h>

#include <algorithm>

namespace assent::ctl {

std::string format_table(const std::vector<TableRow>& rows) {
    auto is_number = [](const std::string& cell) {
        return cell.find_first_not_of("0123456789") == std::string::npos;
    };
    std::vector<size_t> width(rows.front().size(), 0);
    std::vector<bool> is_right_aligned(rows.front().size(), true);
    for (size_t row_index = 0; row_index < rows.size(); row_index++) {
        for (size_t column = 0; column < width.size(); column++) {
            width[column] = std::max(width[column], rows[row_index][column].size());
            if (row_index > 0 && rows[row_index][column] != "-" &&
                !is_number(rows[row_index][column]))
                is_right_aligned[column] = false;
        }
    }
    std::string text;
    for (const TableRow& row : rows) {
        std::string line;
        for (size_t column = 0; column < width.size(); column++) {
            line += is_right_aligned[column] ? fmt::format("  {:>{}}", row[column], width[column])
                                             : fmt::format("  {:<{}}", row[column], width[column]);
        }
        line.erase(line.find_last_not_of(' ') + 1);
        text += line + "\n";
    }
    return text;
}

}  // namespace assent::ctl

// Renders the HTML status page. The page is generated entirely on the server; page.js only reloads
// it periodically.
#pragma once

#include <string>

#include "admin/exporter/history.h"

namespace assent::exporter {

// The contents of page.css and page.js, which local.mk embeds in the program.
extern const char kPageCss[], kPageJs[];

// Returns the overview, followed by the details of `requested_group`, or of the first group if no
// group has that name. `has_fleet` adds a link to the arbiter's page.
std::string render_page(const Sample& sample, const History& history,
                        const std::string& requested_group, bool has_fleet = false);

}  // namespace assent::exporter

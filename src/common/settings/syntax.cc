// Follows the syntax rules of corosync's coroparse.c: "name {" opens a section, "}" closes it, and
// "key: value" sets a key. A comment must be on a line of its own.
#include "common/settings/syntax.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <numeric>
#include <string_view>
#include <vector>

#include "common/base/failure.h"
#include "common/base/files.h"

namespace assent {

namespace {

constexpr size_t kMaxFileBytes = 4u << 20;
// The size of corosync's line buffer.
constexpr size_t kMaxLineLength = 510;
// The maximum length of a key, including the names of its sections.
constexpr size_t kMaxKeyLength = 255;
constexpr size_t kMaxDepth = 64;

// Returns true if cmap accepts the character in a key name.
bool is_key_character(unsigned char c) {
    return c < 0x80 &&
           (std::isalnum(c) || std::string_view("._-/:").find(char(c)) != std::string_view::npos);
}

class ConfFileParser {
  public:
    ConfFileParser(std::string file_name, bool is_for_corosync)
        : file_name_(std::move(file_name)), is_for_corosync_(is_for_corosync) {}

    Section parse(std::string_view text) {
        if (text.size() > kMaxFileBytes) fail(1, "the file is larger than 4 MiB");
        while (!text.empty()) {
            const size_t end = text.find('\n');
            ++line_number_;
            parse_line(text.substr(0, end));
            text.remove_prefix(end == std::string_view::npos ? text.size() : end + 1);
        }
        if (!parent_path_lengths_.empty())
            fail(line_number_,
                 fmt::format("the \"{}\" section is not closed: add a \"}}\"", path_));
        return std::move(keys_);
    }

  private:
    [[noreturn]] void fail(size_t line, const std::string& message) const {
        throw Failure(fmt::format("{}, line {}: {}", file_name_, line, message), kExitConfig);
    }

    void parse_line(std::string_view raw) {
        if (is_for_corosync_ && raw.size() > kMaxLineLength)
            fail(line_number_, "the line is longer than 510 characters");
        const std::string_view line = trim_blanks(raw);
        if (line.empty() || line[0] == '#') return;
        // Test in the same order as corosync, which treats any line that contains "{" as the start
        // of a section.
        const size_t brace = line.find('{'), colon = line.find(':');
        if (brace != line.npos && (is_for_corosync_ || brace < colon))
            return open_section(line, brace);
        if (colon != line.npos) return set_key(line, colon);
        if (!line.contains('}')) fail(line_number_, "expected \"key: value\" or a section");
        if (line != "}") fail(line_number_, "\"}\" must be on a line of its own");
        close_section();
    }

    void open_section(std::string_view line, size_t brace) {
        std::string_view name = trim_blanks(line.substr(0, brace));
        // corosync also accepts the form "name: {".
        if (name.ends_with(':')) name = trim_blanks(name.substr(0, name.size() - 1));
        if (name.empty()) fail(line_number_, "the section has no name");
        if (brace + 1 != line.size())
            fail(line_number_, "\"{\" must be the last character of the line");
        if (parent_path_lengths_.size() >= kMaxDepth)
            fail(line_number_, "the sections are nested too deeply");
        parent_path_lengths_.push_back(path_.size());
        path_ += path_.empty() ? std::string(name) : "." + std::string(name);
        if (path_ == "nodelist.node") path_ += fmt::format(".{}", node_count_++);
        if (path_.size() > kMaxKeyLength)
            fail(line_number_, "the combined section names are longer than 255 characters");
    }

    void close_section() {
        if (parent_path_lengths_.empty()) fail(line_number_, "\"}\" does not close any section");
        path_.resize(parent_path_lengths_.back());
        parent_path_lengths_.pop_back();
    }

    void set_key(std::string_view line, size_t colon) {
        std::string key(trim_blanks(line.substr(0, colon)));
        if (key.empty()) fail(line_number_, "the key is missing before the colon");
        if (!path_.empty()) key = path_ + "." + key;
        if (key.size() > kMaxKeyLength) fail(line_number_, "the key is too long");
        if (!std::all_of(key.begin(), key.end(), is_key_character))
            fail(line_number_, "invalid key: only letters, digits and ._-/: are allowed");
        if (!is_for_corosync_ && keys_.contains(key))
            fail(line_number_, fmt::format("the key {} is repeated", key));
        keys_[key] = trim_blanks(line.substr(colon + 1));
    }

    const std::string file_name_;
    const bool is_for_corosync_;
    size_t line_number_ = 0;
    // The dot-separated path of the current section.
    std::string path_;
    // For each open section, the length that path_ had before the section was opened.
    std::vector<size_t> parent_path_lengths_;
    // The number of "node" sections in the nodelist so far.
    size_t node_count_ = 0;
    Section keys_;
};

}  // namespace

bool is_encryption_enabled(const Section& totem) {
    const auto value = [&totem](const char* key, const char* fallback) -> std::string {
        const auto found = totem.find(key);
        return found == totem.end() ? fallback : found->second;
    };
    const std::string cipher =
        value("crypto_cipher", value("secauth", "off") == "on" ? "aes256" : "none");
    return value("transport", "knet") == "knet" && cipher != "none";
}

size_t edit_distance(std::string_view a, std::string_view b) {
    std::vector<size_t> row(b.size() + 1);
    std::iota(row.begin(), row.end(), size_t(0));
    for (size_t i = 1; i <= a.size(); ++i) {
        size_t diagonal = row[0];
        row[0] = i;
        for (size_t j = 1; j <= b.size(); ++j) {
            const size_t above = row[j];
            row[j] =
                std::min({row[j - 1] + 1, above + 1, diagonal + (a[i - 1] == b[j - 1] ? 0 : 1)});
            diagonal = above;
        }
    }
    return row[b.size()];
}

Section parse_corosync_conf(const std::string& text, const std::string& file_name) {
    return ConfFileParser(file_name, true).parse(text);
}

Section parse_assent_conf(const std::string& text, const std::string& file_name) {
    Section settings;
    for (const auto& [key, value] : ConfFileParser(file_name, false).parse(text)) {
        const bool is_for_daemon = key.starts_with("assent.");
        if (!is_for_daemon && !key.starts_with("assent-"))
            throw Failure(fmt::format("{}: the key \"{}\" is outside the sections \"assent\", "
                                      "\"assent-etcd\" and \"assent-gateway\". See assent.conf(5)",
                                      file_name, key),
                          kExitConfig);
        settings[is_for_daemon ? key.substr(key.find('.') + 1) : key] = value;
    }
    return settings;
}

std::string format_assent_conf(const Section& settings) {
    std::map<std::vector<std::string>, Section> sections;
    for (const auto& [key, value] : settings) {
        auto path = split_list(key.starts_with("assent-") ? key : "assent." + key, ".");
        const std::string name = path.back();
        path.pop_back();
        sections[path][name] = value;
    }
    std::string text;
    std::vector<std::string> open;
    const auto enter = [&](const std::vector<std::string>& path) {
        while (std::ranges::mismatch(open, path).in1 != open.end()) {
            open.pop_back();
            text += std::string(4 * open.size(), ' ') + "}\n";
        }
        for (; open.size() < path.size(); open.push_back(path[open.size()]))
            text += std::string(4 * open.size(), ' ') + path[open.size()] + " {\n";
    };
    for (const auto& [path, keys] : sections) {
        enter(path);
        for (const auto& [name, value] : keys)
            text += fmt::format("{:{}}{}:{}{}\n", "", 4 * path.size(), name,
                                value.empty() ? "" : " ", value);
    }
    enter({});
    return text;
}

std::string read_conf_text(const std::string& path) {
    const auto text = read_file(path, kMaxFileBytes);
    if (!text) throw Failure(text.error(), kExitConfig);
    return text->value_or("");
}

std::vector<std::string> split_list(std::string_view text, std::string_view separators) {
    std::vector<std::string> items;
    for (size_t start = 0; (start = text.find_first_not_of(separators, start)) != text.npos;) {
        const size_t end = std::min(text.find_first_of(separators, start), text.size());
        items.emplace_back(text.substr(start, end - start));
        start = end;
    }
    return items;
}

std::string_view trim_blanks(std::string_view text) {
    const size_t first = text.find_first_not_of(" \t\r\n");
    if (first == text.npos) return {};
    return text.substr(first, text.find_last_not_of(" \t\r\n") - first + 1);
}

Section section_of(const Section& keys, const std::string& name) {
    const std::string prefix = name + ".";
    Section section;
    for (auto it = keys.lower_bound(prefix); it != keys.end() && it->first.starts_with(prefix);
         ++it)
        section[it->first.substr(prefix.size())] = it->second;
    return section;
}

}  // namespace assent

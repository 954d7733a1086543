// Implements parse_command_line(). No other file of assentctl includes CLI11, because it compiles
// slowly.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cctype>
#include <map>

#include "admin/assentctl/command.h"
#include "common/base/version.h"

namespace assent::ctl {
namespace {

using Kind = Parameter::Kind;

// CLI11 2.6 treats a value such as "[[11]]" as an escaped form of "[1]". While it is parsed, such a
// value therefore ends with this character, which no real argument can contain.
constexpr char kValueTerminator = '\0';

// The program itself, or an entry of the table.
struct ParserNode {
    CLI::App* app = nullptr;
    std::unique_ptr<Command> command{};
    Arguments arguments{};
    std::vector<CLI::Option*> options{};

    void add_options() {
        for (const Parameter& parameter : arguments.parameters()) {
            const auto& [names, help] = std::tie(parameter.names, parameter.help);
            CLI::Option* option = parameter.kind == Kind::flag
                                      ? app->add_flag(names, help)
                                      : app->add_option(names, CLI::callback_t(), help);
            if (parameter.kind == Kind::list || parameter.kind == Kind::command)
                option->expected(-1)->take_all()->allow_extra_args(!parameter.is_option());
            option->required(parameter.is_required);
            option->type_name(parameter.is_option() ? parameter.placeholder : "");
            for (const std::string& name : parameter.needed) option->needs(name);
            for (const std::string& name : parameter.excluded) option->excludes(name);
            options.push_back(option);
        }
    }

    void store_values(const std::vector<std::string>& command_words) const {
        for (size_t i = 0; i < options.size(); ++i) try {
                const Parameter& parameter = arguments.parameters()[i];
                for (std::string value :
                     parameter.kind == Kind::command ? command_words : options[i]->results()) {
                    if (value.ends_with(kValueTerminator)) value.pop_back();
                    parameter.store(value);
                }
            } catch (const Failure& failure) {
                throw Failure(fmt::format("{}: {}", options[i]->get_name(), failure.what()));
            }
    }
};

// Returns the positions of the words that are neither options nor their values. The options are
// those of `app`, and those of the subcommand that the first such word names.
std::vector<size_t> find_plain_words(const CLI::App& app, const std::vector<std::string>& words) {
    std::vector<size_t> positions;
    const CLI::App* selected = &app;
    bool have_options_ended = false;
    for (size_t i = 0; i < words.size(); ++i) {
        const std::string& word = words[i];
        if (have_options_ended || word.size() < 2 || word[0] != '-' ||
            std::isdigit(uint8_t(word[1]))) {
            for (const CLI::App* subcommand : app.get_subcommands({}))
                if (positions.empty() && subcommand->get_name() == word) selected = subcommand;
            positions.push_back(i);
        } else if (!(have_options_ended = word == "--")) {
            const CLI::Option* option = selected->get_option_no_throw(word);
            if (!option) option = app.get_option_no_throw(word);
            if (option && option->get_items_expected_max() > 0) ++i;
        }
    }
    return positions;
}

// Replaces the words of a Kind::command parameter with a placeholder, and returns them. CLI11 would
// interpret their options, and would split a word such as "[a,b]" into a list.
std::vector<std::string> extract_command(const Arguments& arguments,
                                         const std::vector<size_t>& plain_words,
                                         std::vector<std::string>& words) {
    size_t position = 0;
    for (const Parameter& parameter : arguments.parameters()) {
        if (parameter.is_option() || ++position >= plain_words.size() ||
            parameter.kind != Kind::command)
            continue;
        std::vector command(words.begin() + std::ptrdiff_t(plain_words[position]), words.end());
        words.resize(plain_words[position]);
        words.emplace_back("COMMAND");
        return command;
    }
    return {};
}

// Returns the nodes by their paths. The path of `app` itself is empty.
std::map<std::string, ParserNode> add_commands(CLI::App& app, const CommandTable& table) {
    std::map<std::string, ParserNode> nodes;
    nodes[""].app = &app;
    app.footer("\nRun 'assentctl --help' for the global options, exit codes and examples.");
    for (const auto& [title, entries] : table.sections) {
        for (const auto& [words, help, create] : entries) {
            const std::string path = words;
            const size_t space = path.rfind(' ');
            ParserNode& node = nodes[path];
            node.app = nodes.at(space == path.npos ? "" : path.substr(0, space))
                           .app->add_subcommand(path.substr(space + 1), help);
            node.app->fallthrough()->group(space == path.npos ? title : "Subcommands");
            node.app->require_subcommand(create ? 0 : 1, 1);
            if (create) (node.command = create())->declare(node.arguments);
            node.add_options();
        }
    }
    // The footer is set last, because subcommands that are added later would inherit it.
    app.footer(table.footer);
    return nodes;
}

}  // namespace

ParsedLine parse_command_line(const CommandTable& table, const Arguments& global_options,
                              std::vector<std::string> words) {
    CLI::App app("Reads, writes and administers the data of an assent cluster.", "assentctl");
    app.require_subcommand(1);
    app.set_version_flag("--version", std::string("assentctl ") + software_version(),
                         "print the version");
    app.get_formatter()->column_width(34);
    std::map<std::string, ParserNode> nodes = add_commands(app, table);
    ParserNode& root = nodes[""];
    root.arguments = global_options;
    root.add_options();

    const std::vector<size_t> plain_words = find_plain_words(app, words);
    const std::string first = plain_words.empty() ? "" : words[plain_words[0]];
    const bool is_known = nodes.contains(first) && first.find(' ') == first.npos;
    const std::vector<std::string> command_words =
        extract_command(nodes[is_known ? first : ""].arguments, plain_words, words);
    const bool ends_with_separator = !words.empty() && words.back() == "--";
    for (std::string& word : words)
        if (word.ends_with("]]")) word += kValueTerminator;
    // CLI11 expects the words in reverse order.
    std::ranges::reverse(words);

    ParsedLine line;
    bool needs_help = false;
    try {
        app.parse(words);
    } catch (const CLI::CallForHelp&) {
        needs_help = true;
    } catch (const CLI::CallForVersion& version) {
        return {.help = std::string(version.what()) + "\n"};
    } catch (const CLI::ParseError& error) {
        line.error =
            plain_words.empty() && app.remaining().empty() ? "no subcommand given" : error.what();
    }
    std::string path, parent_path;
    while (is_known && !nodes[path].app->get_subcommands().empty()) {
        parent_path = line.path;
        path += (path.empty() ? "" : " ") + nodes[path].app->get_subcommands()[0]->get_name();
        line.path = "assentctl " + path;
    }
    ParserNode& selected = nodes[path];
    if (needs_help && is_known) return {.help = selected.app->help(parent_path)};
    if (!is_known) line.error = fmt::format("unknown subcommand \"{}\"", first);
    // A script whose variable for the command is empty must not get the form without a command.
    const auto& parameters = selected.arguments.parameters();
    if (ends_with_separator && std::ranges::count(parameters, Kind::command, &Parameter::kind))
        line.error = "the command is missing after \"--\"";
    try {
        // The global options also determine the format of a usage error.
        root.store_values({});
        if (line.error.empty()) selected.store_values(command_words);
    } catch (const Failure& failure) {
        if (line.error.empty()) line.error = failure.what();
    }
    if (line.error.empty() && !selected.command) line.error = "no subcommand given";
    line.command = std::move(selected.command);
    return line;
}

}  // namespace assent::ctl

// The interface of a command, and the declaration of its arguments. To add a command, derive a type
// from Command, and list its factory in table.h and table.cc.
#pragma once

#include <charconv>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "admin/plans/plan.h"
#include "common/base/exit_code.h"

namespace assent::ctl {

class Context;
struct Output;

// An option or a positional argument.
struct Parameter {
    // A `list` takes several values. A `command` takes all remaining words, even options.
    enum class Kind { flag, value, list, command };
    // Receives each value that the operator has given. Throws Failure if the value is invalid.
    using Store = std::function<void(const std::string&)>;
    // The value of a flag that was given without "=VALUE".
    static constexpr std::string_view kBareFlag = "true";

    Kind kind;
    // The name of an argument, or the names of an option, as in "-t,--timeout".
    std::string names;
    // The placeholder for an option's value.
    std::string placeholder;
    std::string help;
    Store store;
    bool is_required = false;
    // The names of earlier parameters that must, or must not, accompany this parameter.
    std::vector<std::string> needed{}, excluded{};

    bool is_option() const { return names.starts_with('-'); }
    Parameter& needs(const char* name) { return needed.emplace_back(name), *this; }
    Parameter& excludes(const char* name) { return excluded.emplace_back(name), *this; }
    // Sets `is_given` if the parameter appears on the command line.
    Parameter& record(bool& is_given);
};

// The parameters of a command. `syntax` is "-t,--timeout SECONDS" for an option, "KEY" for a
// required argument, and "[PREFIX]" for an optional one. The variables must outlive this object.
// The help shows their initial values as defaults, unless those are empty or 0.
class Arguments {
  public:
    Parameter& add(std::string_view syntax, std::string help, Parameter::Store store,
                   Parameter::Kind kind = Parameter::Kind::value);
    Parameter& add_flag(const char* names, bool& value, const char* help);
    Parameter& add_text(const char* syntax, std::string& value, const char* help = "");
    Parameter& add_list(const char* syntax, std::vector<std::string>& values, const char* help,
                        Parameter::Kind kind = Parameter::Kind::list);
    // The placeholder of an option may be omitted from `syntax`, and then lists the choices.
    Parameter& add_choice(const char* syntax, std::string& value, const char* help,
                          std::vector<std::string> choices);
    Parameter& add_seconds(const char* syntax, double& value, const char* help, double min,
                           double max);
    // Accepts the name or the ID of a node, for Context::resolve_node().
    Parameter& add_node(const char* syntax, std::string& value, const char* help);
    // Accepts a positive integer that fits into `value`.
    template <typename Number>
    Parameter& add_number(const char* syntax, Number& value, const char* help) {
        return add(syntax, add_default(help, value ? std::to_string(value) : ""),
                   [&value](const std::string& text) {
                       if (!parse_number(text, value) || value == 0)
                           reject_value(text, "a positive integer");
                   });
    }

    // Declares --dry-run and --yes. Also declares --force if one of `checks` can be forced.
    void add_consent(admin::Consent& consent, const std::vector<admin::Check>& checks = {});
    // Declares only --force=CHECK[,CHECK]. The name is optional if just one check can be forced.
    Parameter& add_force(admin::Consent& consent, const std::vector<admin::Check>& checks);

    const std::deque<Parameter>& parameters() const { return parameters_; }

    // Returns whether all of `text` is a number that fits into `number`.
    template <typename Number, typename... Base>
    static bool parse_number(std::string_view text, Number& number, Base... base) {
        const char* const end = text.data() + text.size();
        const auto result = std::from_chars(text.data(), end, number, base...);
        return result.ec == std::errc() && result.ptr == end;
    }
    // Returns whether `text` is a valid node ID, or could be the name of a node.
    static bool can_name_node(const std::string& text);
    // Throws the usage error for an invalid value.
    [[noreturn]] static void reject_value(const std::string& text, const std::string& expected);

  private:
    static std::string add_default(const char* help, const std::string& value);

    std::deque<Parameter> parameters_;
};

// A command, which owns its arguments.
struct Command {
    virtual ~Command() = default;
    virtual void declare(Arguments&) {}
    // Returns the result or an error, or throws Failure. If the operator has named no group and the
    // cluster lacks the default group, the function is called again for the cluster's only group.
    virtual Output run(Context& context) = 0;

    // Returns true if the command sends one write, and throws only before it has sent it.
    virtual bool is_write() const { return false; }
    // Returns true if the first of several groups can replace the default group.
    virtual bool accepts_any_group() const { return false; }
    // Returns the advice that follows an error with this code, or null for the usual advice.
    virtual const char* advise(ExitCode) const { return nullptr; }
};

using CommandFactory = std::unique_ptr<Command>();

// The commands that --help lists under one title.
struct CommandSection {
    struct Entry {
        // The words of the command, such as "repair skip". Its parent must precede it.
        const char* path;
        const char* help;
        // It is null for an entry that only contains other commands.
        CommandFactory* create = nullptr;
    };
    const char* title;
    std::vector<Entry> entries;
};

struct CommandTable {
    std::vector<CommandSection> sections;
    // The text at the end of --help.
    const char* footer = "";
};

struct ParsedLine {
    // The selected command with its arguments, or null.
    std::unique_ptr<Command> command{};
    // The words that select the command, such as "assentctl repair skip".
    std::string path = "assentctl";
    // The text for --help or --version, or empty.
    std::string help{};
    // Why the command line is invalid, or empty.
    std::string error{};
};

// Parses `words`, which must not include the program's name, and stores the global options.
ParsedLine parse_command_line(const CommandTable& table, const Arguments& global_options,
                              std::vector<std::string> words);

}  // namespace assent::ctl

// Tests the parser of assentctl's command line, and its table of commands.
#include "admin/assentctl/table.h"
#include "ctl_support.h"

namespace assent::ctl {
namespace {

using WordList = std::vector<std::string>;

// Has the arguments of `lock`, and two checks that can be forced.
struct SampleCommand : Command {
    std::string name, holder;
    WordList command, links;
    admin::Consent consent;

    void declare(Arguments& arguments) override {
        arguments.add_text("NAME", name);
        arguments.add_list("[COMMAND]", command, "", Parameter::Kind::command);
        arguments.add_text("--holder TEXT", holder);
        arguments.add_list("--link ADDRESS", links, "");
        arguments.add_consent(consent, {{"offline"}, {"only-copy"}, {"final", 64}});
    }
    Output run(Context&) override { return {}; }
};

struct CtlArguments : ::testing::Test {
    Context context;
    ParsedLine line;

    const SampleCommand& parse(WordList words) {
        const auto create = []() -> std::unique_ptr<Command> {
            return std::make_unique<SampleCommand>();
        };
        Arguments options;
        context.declare(options);
        line = parse_command_line({{{"Title", {{"run", "", create}}}}}, options, words);
        if (!line.command) line.command = create();
        return static_cast<SampleCommand&>(*line.command);
    }
};

TEST_F(CtlArguments, GlobalOptionsPrecedeOrFollowTheCommand) {
    parse({"run", "w"});
    EXPECT_FALSE(context.session.has_group || context.session.has_timeout || context.is_json());
    EXPECT_EQ(parse(
                  {"-t", "0.5", "run", "--link", "a", "--link", "[b]", "w", "-g", "jobs", "-ojson"})
                  .links,
              (WordList{"a", "[b]"}));
    EXPECT_EQ(line.error, "");
    EXPECT_EQ(context.session.timeout_s, 0.5);
    EXPECT_EQ(context.session.group, "jobs");
    EXPECT_TRUE(context.session.has_group && context.session.has_timeout && context.is_json());
}

TEST_F(CtlArguments, OptionsEndAtTheCommand) {
    const WordList command{"echo", "-t", "5", "--help", "--", "[a,b]", "[[1]]", "", "run", "++"};
    for (WordList words :
         {WordList{"run", "w"}, WordList{"run", "w", "--"}, WordList{"run", "--", "w"},
          WordList{"-g", "run", "run", "--holder", "try", "--yes", "w", "--link=3", "-ojson"}}) {
        words.insert(words.end(), command.begin(), command.end());
        const SampleCommand& sample = parse(words);
        EXPECT_EQ(line.error, "");
        EXPECT_EQ(sample.name, "w");
        EXPECT_EQ(sample.command, command);
        EXPECT_FALSE(context.session.has_timeout);
    }
    EXPECT_TRUE(parse({"run", "w"}).command.empty());
}

TEST_F(CtlArguments, ForceNeedsTheNamesOfChecks) {
    const admin::Consent consent =
        parse({"run", "--force=offline,only-copy", "--dry-run", "-y", "w"}).consent;
    EXPECT_EQ(consent.forced, (std::set<std::string>{"offline", "only-copy"}));
    EXPECT_TRUE(consent.is_dry_run && consent.is_confirmed);
    EXPECT_EQ(parse({"run", "--force=offline", "--force=only-copy", "w"}).consent.forced.size(),
              2u);
    for (const char* option : {"--force", "--force=", "--force=final", "--force=offline,other"}) {
        parse({"run", option, "w"});
        EXPECT_TRUE(line.error.ends_with(": offline, only-copy")) << option << ": " << line.error;
    }
    parse({"run", "--help"});
    EXPECT_NE(line.help.find("offline, only-copy"), std::string::npos) << line.help;
}

TEST(CtlTable, UsageErrorSendsNothingAndExitsWith64) {
    const std::vector<WordList> lines{{},
                                      {"bogus"},
                                      {""},
                                      {"repair"},
                                      {"debug", "ledger"},
                                      {"repair skip", "7"},
                                      {"put", "k"},
                                      {"put", "a", "b", "c"},
                                      {"get", "k", "--level", "x"},
                                      {"get", "k", "--raw=no"},
                                      {"-t", "0", "status"},
                                      {"-t", "nan", "status"},
                                      {"cas", "k", "a"},
                                      {"cas", "k", "-", "-"},
                                      {"cas", "--create", "k", "a", "b"},
                                      {"master", "move", "0"},
                                      {"master", "move", "4294967296"},
                                      {"debug", "outcome", "1-2"},
                                      {"repair", "skip", "7."},
                                      {"lock", "w", "--once-per", "5"},
                                      {"lock", "--release", "w", "true"},
                                      {"lock", "--ends-with", "boot", "w", "true"},
                                      {"lock", "w", "--unknown", "true"},
                                      {"lock", "w", "--"},
                                      {"lock"},
                                      {"lock", "--force", "w"},
                                      {"watch", "--from", "0"},
                                      {"watch", "--from", "8-3-0-7-2-ab-cd-e"},
                                      {"watch", "--from", "99999999999999999999"}};
    for (WordList words : lines) {
        FakeDaemon daemon;
        words.insert(words.begin(), {"-o", "json"});
        const Printout output = daemon.run(words);
        ASSERT_EQ(output.code, ExitCode::usage) << words.back();
        EXPECT_TRUE(output.err.starts_with("assentctl: ")) << output.err;
        EXPECT_EQ(Json::parse(output.out)["error"]["cause"], "usage") << output.err;
        EXPECT_TRUE(daemon.requests.empty());
    }
}

TEST(CtlTable, HelpGroupsTheCommands) {
    const std::string help = FakeDaemon().run({"--help"}).out;
    size_t position = 0;
    for (const char* word : {"--timeout", "\nHealth:", "status", "\nBackups:", "restore", "112"})
        EXPECT_NE(position = help.find(word, position), std::string::npos) << word;
    EXPECT_NE(FakeDaemon().run({"repair", "skip", "--help"}).out.find("assentctl repair skip"),
              std::string::npos);
    EXPECT_TRUE(FakeDaemon().run({"--version"}).out.starts_with("assentctl "));
}

}  // namespace
}  // namespace assent::ctl

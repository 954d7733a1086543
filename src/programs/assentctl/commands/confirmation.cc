#include "programs/assentctl/commands/confirmation.h"

#include <fcntl.h>
#include <unistd.h>

#include <cstdio>
#include <string_view>

#include "base/failure.h"
#include "base/fd.h"
#include "base/exit_code.h"

namespace assent::ctl {

void require_confirmation(const std::string& consequences, bool is_confirmed) {
    std::fprintf(stderr, "%s\n", consequences.c_str());
    if (is_confirmed) return;
    const Fd terminal(::open("/dev/tty", O_RDONLY | O_CLOEXEC));
    if (!terminal || !::isatty(STDERR_FILENO))
        throw Failure(
            "nothing was changed, because there is no terminal on which to ask for "
            "confirmation. Repeat the command with --yes",
            int(ExitCode::usage));
    std::fputs("Type 'yes' to continue: ", stderr);
    char answer[256];
    const ssize_t size = ::read(terminal.get(), answer, sizeof answer);
    if (size <= 0 || std::string_view(answer, size_t(size)) != "yes\n")
        throw Failure("nothing was changed, because the answer was not 'yes'",
                      int(ExitCode::cancelled));
}

}  // namespace assent::ctl

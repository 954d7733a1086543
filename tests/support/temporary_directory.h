// A directory for the files of one test.
#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <stdexcept>
#include <string>

namespace assent::test {

class TemporaryDirectory {
  public:
    TemporaryDirectory() : path_(testing::TempDir() + "assent-test-XXXXXX") {
        if (!::mkdtemp(path_.data())) throw std::runtime_error("cannot create " + path_);
    }
    ~TemporaryDirectory() { std::filesystem::remove_all(path_); }

    const std::string& path() const { return path_; }

    // Writes a file below the directory, creates its parents if necessary, and returns its path.
    std::string write(const std::string& name, const std::string& text, int mode = 0644) const {
        const std::filesystem::path file = path_ + "/" + name;
        std::filesystem::create_directories(file.parent_path());
        std::ofstream(file) << text;
        std::filesystem::permissions(file, std::filesystem::perms(mode));
        return file;
    }

  private:
    std::string path_;
};

}  // namespace assent::test

// jobs DIRECTORY [SOCKET]: a list of jobs in SQLite, which is equal on all nodes.
#include <assent/sqlite.hpp>
#include <iostream>

class Jobs : public assent::SqliteApplication {
    void migrate(assent::Database& db, uint32_t version) override {
        if (version == 1) db.execute("CREATE TABLE jobs (name TEXT UNIQUE, added REAL)");
    }

    std::string apply(assent::Database& db, const assent::Write& write) override {
        const auto rows =
            db.execute("INSERT INTO jobs VALUES (?, unixepoch()) RETURNING rowid", write.data);
        return "job " + rows[0][0] + "\n";
    }

    std::string query(assent::Database& db, std::string_view /*question*/) override {
        std::string names;
        for (const auto& row : db.execute("SELECT name FROM jobs ORDER BY name"))
            names += row[0] + "\n";
        return names;
    }
};

int main(int argc, char** argv) {
    if (argc < 2) {
        std::cerr << "usage: jobs DIRECTORY [SOCKET]\n";
        return 64;
    }
    return Jobs().run({.group = "jobs", .directory = argv[1], .address = argc > 2 ? argv[2] : ""});
}

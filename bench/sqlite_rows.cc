// sqlite-rows-cpp GROUP DIRECTORY ROWS: the C++ application of bench/storage.
#include <assent/sqlite.hpp>

class Rows : public assent::SqliteApplication {
  public:
    explicit Rows(uint64_t count) : count_(count) {}

  private:
    void migrate(assent::Database& db, uint32_t /*version*/) override {
        db.execute("CREATE TABLE t (k INTEGER PRIMARY KEY, v)");
        db.execute(
            "WITH n (k) AS (SELECT 0 UNION ALL SELECT k + 1 FROM n LIMIT ?) "
            "INSERT INTO t SELECT k, randomblob(256) FROM n",
            count_);
    }
    std::string apply(assent::Database& db, const assent::Write& write) override {
        const auto bytes = std::as_bytes(std::span(write.data));
        db.execute("REPLACE INTO t VALUES (?, ?)", write.seed % count_,
                   bytes.last(std::min<size_t>(bytes.size(), 256)));
        return {};
    }
    std::string query(assent::Database& /*db*/, std::string_view /*question*/) override {
        return {};
    }

    const uint64_t count_;
};

int main(int argc, char** argv) {
    if (argc != 4) return 64;
    return Rows(std::strtoull(argv[3], nullptr, 10)).run({argv[1], argv[2]});
}

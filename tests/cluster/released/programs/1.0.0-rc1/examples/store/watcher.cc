// usage: watcher [ADDRESS]
#include <assent/store.hpp>
#include <iostream>
#include <map>

void apply_settings(const std::map<std::string, std::string>& settings) {
    std::cout << "settings:";
    for (const auto& [key, value] : settings) std::cout << ' ' << key << '=' << value;
    std::cout << std::endl;
}

void follow(const assent::Store& store) {
    const assent::Scan items = store.scan("service/");
    std::map<std::string, std::string> settings;
    for (const assent::Item& item : items) settings[item.key] = item.value;
    apply_settings(settings);
    for (const assent::Change& change : store.watch("service/", items.position)) {
        if (change.value) {
            settings[change.key] = *change.value;
        } else {
            settings.erase(change.key);
        }
        if (!change.has_more) apply_settings(settings);
    }
}

int main(int argc, char** argv) {
    const assent::Store store({.address = argc > 1 ? argv[1] : ""});
    for (;;) {
        try {
            follow(store);
        } catch (const assent::LibraryError&) {
            throw;  // A retry would fail in the same way.
        } catch (const assent::Error& error) {
            std::cout << "scanning again: " << error.what() << std::endl;
        }
    }
}

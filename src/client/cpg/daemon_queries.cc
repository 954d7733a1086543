#include "client/cpg/daemon_queries.h"

#include <assent/runtime.h>

#include <assent/detail/handle.hpp>
#include <string_view>

#include "client/cpg/cpg_error.h"

namespace assent::cpg {

namespace {

// Opens a session with the group of the settings, which every daemon has.
detail::OwnedHandle open_query_session(const std::string& address) {
    assent_model_v1_data_t model{};
    model.flags = ASSENT_FAIL_FAST;
    model.address = address.c_str();
    model.group = "_settings";
    const auto check = [](cs_error_t error) {
        if (error != CS_OK)
            throw CpgError(CS_ERR_LIBRARY, assent_error_detail(),
                           CpgError::Audience::administrator);
    };
    return {model, nullptr, check};
}

void add_description(const char* name, size_t length, uint32_t node, uint32_t pid, void* list) {
    cpg_iteration_description_t item{{}, node, pid};
    item.group.length =
        uint32_t(std::string_view(name, length).copy(item.group.value, CPG_MAX_NAME_LENGTH));
    static_cast<Descriptions*>(list)->push_back(item);
}

}  // namespace

std::string_view view_name(const cpg_name& name) {
    if (name.length > CPG_MAX_NAME_LENGTH)
        throw CpgError(CS_ERR_NAME_TOO_LONG, "the name of the group exceeds 128 bytes");
    return {name.value, name.length};
}

// A daemon names its node at the start of a session.
uint32_t fetch_local_node(const std::string& address) {
    const auto session = open_query_session(address);
    const cs_error_t error = assent_identity_wait(session.get(), 0, nullptr);
    const std::string detail = assent_error_detail();
    assent_state_t state{};
    state.size = sizeof state;
    (void)assent_state_get(session.get(), &state);
    if (state.node) return state.node;
    throw CpgError(error == CS_ERR_ACCESS ? error : CS_ERR_LIBRARY, detail,
                   CpgError::Audience::administrator);
}

Descriptions fetch_members(const std::string& address, const cpg_name* group) {
    const std::string_view name = group ? view_name(*group) : "";
    Descriptions members;
    if (group && name.empty()) return members;
    const auto session = open_query_session(address);
    const cs_error_t error =
        assent_subscribers_list(session.get(), name.data(), name.size(), add_description, &members);
    if (error == CS_OK) return members;
    throw CpgError(error == CS_ERR_TIMEOUT ? CS_ERR_TRY_AGAIN : error, assent_error_detail(),
                   CpgError::Audience::administrator);
}

Descriptions fetch_group_names(const std::string& address) {
    Descriptions names;
    for (const cpg_iteration_description_t& member : fetch_members(address, nullptr)) {
        if (names.empty() || view_name(names.back().group) != view_name(member.group))
            names.push_back({member.group, 0, 0});
    }
    return names;
}

}  // namespace assent::cpg

// Implements Context and Methods, and the callbacks through which the runtime uses an object. This
// file is part of <assent/machine.hpp>.
#ifndef ASSENT_DETAIL_METHODS_HPP
#define ASSENT_DETAIL_METHODS_HPP

#include <unistd.h>

#include <new>

namespace assent {

inline uint64_t Random::operator()() {
    uint64_t bits = state_ += 0x9e3779b97f4a7c15;
    bits = (bits ^ (bits >> 30)) * 0xbf58476d1ce4e5b9;
    bits = (bits ^ (bits >> 27)) * 0x94d049bb133111eb;
    return bits ^ (bits >> 31);
}

inline int64_t Random::between(int64_t low, int64_t high) {
    if (low > high) throw std::invalid_argument("Random::between(): the range is empty");
    const uint64_t span = static_cast<uint64_t>(high) - static_cast<uint64_t>(low);
    const uint64_t mask = UINT64_MAX >> std::countl_zero(span | 1);
    uint64_t offset = (*this)() & mask;
    while (offset > span) offset = (*this)() & mask;
    return static_cast<int64_t>(static_cast<uint64_t>(low) + offset);
}

inline std::vector<Member> Context::members() const {
    std::vector<Member> members;
    for (size_t i = 0; i < values_.member_count; ++i) {
        const assent_member_t& member = values_.members[i];
        members.push_back({member.id, member.node, member.is_replica != 0});
    }
    return members;
}

namespace detail {

// Rounds up, and limits the result to about 30000 years so that the conversion cannot overflow.
template <typename Rep, typename Period>
uint64_t to_microseconds(std::chrono::duration<Rep, Period> delay) {
    constexpr uint64_t kMaxUs = 1'000'000'000'000'000'000;
    const double estimate_us = std::chrono::duration<double, std::micro>(delay).count();
    if (!(estimate_us > 0)) return 0;
    if (estimate_us >= static_cast<double>(kMaxUs)) return kMaxUs;
    return static_cast<uint64_t>(std::chrono::ceil<std::chrono::microseconds>(delay).count());
}

template <typename T> const Description& description_of();

inline void check_timer_result(cs_error_t error) {
    if (error == CS_ERR_NO_MEMORY) throw std::bad_alloc();
    if (error != CS_OK) throw std::invalid_argument(assent_error_detail());
}

}  // namespace detail

template <typename Rep, typename Period, detail::Method M, typename... Arguments>
void Context::set_timer(std::string_view name, std::chrono::duration<Rep, Period> delay, M method,
                        const Arguments&... arguments) {
    schedule(&assent_timer_set, name, detail::to_microseconds(delay), method, arguments...);
}

template <typename Rep, typename Period, detail::Method M, typename... Arguments>
void Context::set_periodic_timer(std::string_view name, std::chrono::duration<Rep, Period> period,
                                 M method, const Arguments&... arguments) {
    schedule(&assent_periodic_timer_set, name, detail::to_microseconds(period), method,
             arguments...);
}

template <typename M, typename... Arguments>
void Context::schedule(decltype(&assent_timer_set) set, std::string_view name, uint64_t delay_us,
                       M method, const Arguments&... arguments) {
    static_assert(!detail::Signature<M>::kIsQuery, "a timer cannot call a const method");
    const std::string bytes = detail::encode_for<M>(arguments...);
    const detail::MethodEntry* entry = description_.find(method);
    if (!entry)
        throw std::invalid_argument(
            "the method passed to set_timer() is not registered, or was replaced by one with "
            "other parameters. Add it in describe() with methods.add(...).internal().");
    // Arguments that cannot be decoded would otherwise fail only when the timer is due.
    try {
        detail::decode_arguments<detail::ArgumentsOf<M>>(entry->name, bytes);
    } catch (const detail::MalformedArguments& error) {
        throw std::invalid_argument("cannot set the timer: " + error.message);
    }
    detail::check_timer_result(set(&values_, name.data(), name.size(), delay_us,
                                   entry->name.c_str(), bytes.data(), bytes.size()));
}

inline Time Context::now() const {
    if (!values_.time_us)
        throw std::logic_error(
            "a query cannot read the time, because the time of an idle group stands still. Set a "
            "timer in a command, and test it with has_timer()");
    return Time(std::chrono::microseconds(values_.time_us));
}

inline bool Context::cancel_timer(std::string_view name) {
    const cs_error_t error = assent_timer_cancel(&values_, name.data(), name.size());
    if (error == CS_ERR_NOT_EXIST) return false;
    detail::check_timer_result(error);
    return true;
}

inline void Context::depends_on(std::string_view topic) const {
    if (topic_log_) topic_log_->emplace(topic);
    assent_topic_depend(&values_, topic.data(), topic.size());
}

inline void Context::notify(std::string_view topic) {
    if (topic_log_) topic_log_->emplace(topic);
    assent_topic_notify(&values_, topic.data(), topic.size());
}

template <detail::Method M> MethodSettings<M> MethodSettings<M>::doc(std::string text) {
    entry_.doc = std::move(text);
    return *this;
}

template <detail::Method M> MethodSettings<M> MethodSettings<M>::internal() {
    static_assert(!detail::Signature<M>::kIsQuery, "a const method cannot be internal");
    entry_.kind = ASSENT_METHOD_INTERNAL;
    return *this;
}

template <detail::Method M> MethodSettings<M> MethodSettings<M>::use_disk_reserve() {
    static_assert(!detail::Signature<M>::kIsQuery, "a const method needs no disk space");
    entry_.flags |= ASSENT_METHOD_USE_DISK_RESERVE;
    return *this;
}

template <typename T>
template <detail::Method M, typename... Names>
MethodSettings<M> Methods<T>::add(std::string name, M method, const Names&... parameters) {
    using Signature = detail::Signature<M>;
    using Arguments = detail::ArgumentsOf<M>;
    using R = detail::ResultOf<M>;
    static_assert(detail::MethodOf<M, T>, "the method belongs to another class");
    static_assert(sizeof...(Names) == std::tuple_size_v<Arguments>,
                  "add() takes one name for each parameter except the Context, as in "
                  "methods.add(\"book\", &Rooms::book, \"room\", \"guest\")");
    static_assert(
        !(Signature::kIsQuery && Signature::kChangesContext),
        "a const method is a query and cannot set timers. Take a const assent::Context&.");

    auto& entry = *description_.methods.emplace_back(std::make_unique<detail::MethodEntry>());
    std::erase_if(description_.methods, [&](const auto& other) {
        const bool is_replaced = other->is_inherited && other->name == name;
        if (is_replaced) {
            entry.pointers.assign(other->find_usable_pointers(), other->pointers.cend());
            entry.replaced_parameters = other->parameters;
        }
        return is_replaced;
    });
    entry.name = std::move(name);
    entry.kind = Signature::kIsQuery ? ASSENT_METHOD_QUERY : ASSENT_METHOD_COMMAND;
    entry.parameters = detail::list_parameters(static_cast<Arguments*>(nullptr), {parameters...});
    for (const detail::Parameter& parameter : entry.parameters)
        detail::append_to_list(entry.signature, parameter.name + ": " + parameter.type_name);
    entry.signature = '(' + entry.signature + ") -> " + detail::name_type<R>();
    entry.add_result_type = &detail::SchemaBuilder::add_type<R>;
    entry.pointers.emplace_back(method);
    entry.check_arguments = &detail::decode_arguments<Arguments>;
    entry.execute = [method](void* object, const std::string& method_name, std::string_view bytes,
                             Context& context, detail::Writer& result) {
        const auto call = [method, object, &context](auto&&... arguments) -> decltype(auto) {
            T& self = *static_cast<T*>(object);
            if constexpr (Signature::kTakesContext) {
                return (self.*method)(context, std::move(arguments)...);
            } else {
                static_cast<void>(context);
                return (self.*method)(std::move(arguments)...);
            }
        };
        auto arguments = detail::decode_arguments<Arguments>(method_name, bytes);
        if constexpr (std::is_void_v<R>) {
            std::apply(call, arguments);
            result.write_nil();
        } else {
            detail::encode_argument<R>(result, std::apply(call, arguments));
        }
    };
    return MethodSettings<M>(entry);
}

template <typename T> template <typename R> RefusalSettings Methods<T>::add_refusal() {
    static_assert(std::is_base_of_v<Refused, R>, "a refusal must be derived from assent::Refused");
    constexpr bool kIsConstructible =
        std::is_default_constructible_v<R> || std::is_constructible_v<R, std::string>;
    static_assert(kIsConstructible,
                  "a refusal needs a constructor that takes nothing or one std::string, because a "
                  "client receives only its name and its message");
    if constexpr (kIsConstructible) {
        static constexpr auto construct = [] {
            if constexpr (std::is_default_constructible_v<R>) {
                return R();
            } else {
                return R(std::string());
            }
        };
        const auto make = [](const Refused& received) {
            R refusal = construct();
            static_cast<Refused&>(refusal) = received;
            return std::make_exception_ptr(refusal);
        };
        description_.refusals.push_back({construct().name(), make});
    }
    return RefusalSettings(description_.refusals.back().node);
}

template <typename T> RefusalSettings Methods<T>::add_refusal(std::string name) {
    const auto make = [](const Refused& received) { return std::make_exception_ptr(received); };
    description_.refusals.push_back({std::move(name), make});
    return RefusalSettings(description_.refusals.back().node);
}

template <typename T> template <typename M> void Methods<T>::on(assent_event_t event, M handler) {
    static_assert(std::is_same_v<detail::ArgumentsOf<M>, std::tuple<Member>>,
                  "an event handler takes (assent::Member) or (assent::Context&, assent::Member)");
    if (!handled_events_.insert(event).second)
        throw std::logic_error("describe() registers two handlers for the same event");
    description_.event_handlers[event] = [handler](void* object, [[maybe_unused]] Context& context,
                                                   const Member& member) {
        if constexpr (detail::Signature<M>::kTakesContext) {
            (static_cast<T*>(object)->*handler)(context, member);
        } else {
            (static_cast<T*>(object)->*handler)(member);
        }
    };
}

template <typename T> void Methods<T>::on_load(void (T::*handler)()) {
    description_.load_handler = [handler](void* object) { (static_cast<T*>(object)->*handler)(); };
    description_.load_owner = &detail::type_key<T>;
}

template <typename T> void Methods<T>::on_create(void (T::*handler)(Context&)) {
    description_.create_handler = [handler](void* object, Context& context) {
        (static_cast<T*>(object)->*handler)(context);
    };
}

template <typename T> template <detail::Method M> void Methods<T>::on_upgrade(M handler) {
    using Old = typename T::Previous;
    static_assert(
        std::is_same_v<detail::ArgumentsOf<M>, std::tuple<Old>>,
        "an upgrade handler takes (const Previous&) or (assent::Context&, const Previous&)");
    description_.upgrade_handler = [handler](void* object, [[maybe_unused]] Context& context,
                                             const void* old) {
        if constexpr (detail::Signature<M>::kTakesContext) {
            (static_cast<T*>(object)->*handler)(context, *static_cast<const Old*>(old));
        } else {
            (static_cast<T*>(object)->*handler)(*static_cast<const Old*>(old));
        }
    };
}

template <typename T> template <typename Base> void Methods<T>::inherit() {
    static_assert(std::is_base_of_v<Base, T> && !std::is_same_v<Base, T>,
                  "inherit() takes a base class");
    const detail::Description& base = detail::description_of<Base>();
    const auto adopt = [](auto& own, const auto& inherited) {
        if (own || !inherited) return;
        own = [inherited](void* object, auto&&... rest) {
            inherited(static_cast<Base*>(static_cast<T*>(object)), rest...);
        };
    };
    for (const auto& source : base.methods) {
        auto& entry =
            *description_.methods.emplace_back(std::make_unique<detail::MethodEntry>(*source));
        entry.is_inherited = true;
        adopt(entry.execute = nullptr, source->execute);
    }
    for (size_t event = 0; event < base.event_handlers.size(); ++event)
        adopt(description_.event_handlers[event], base.event_handlers[event]);
    if (!description_.load_handler) description_.load_owner = base.load_owner;
    adopt(description_.load_handler, base.load_handler);
    adopt(description_.create_handler, base.create_handler);
    description_.refusals.insert(description_.refusals.end(), base.refusals.begin(),
                                 base.refusals.end());
    for (const auto& [type, text] : base.type_docs)
        description_.type_docs.emplace(type == &detail::type_key<Base> ? &detail::type_key<T>
                                                                       : type,
                                       text);
}

namespace detail {

template <typename T> const Description& description_of() {
    static_assert(
        requires(Methods<T> & methods) { T::describe(methods); },
        "a state machine needs a public `static void describe(assent::Methods<T>&)`");
    static const Description description = [] {
        Description collected;
        // A data member that happens to be called `version` is not the version of the application.
        if constexpr (requires { requires std::is_pointer_v<decltype(&T::version)>; })
            collected.version = T::version;
        if constexpr (HasPrevious<T>) collected.previous = &description_of<typename T::Previous>();
        Methods<T> methods(collected);
        T::describe(methods);
        return collected;
    }();
    return description;
}

template <typename T> const std::string& schema_of() {
    static const std::string schema =
        description_of<T>().encode_schema(&SchemaBuilder::add_type<T>);
    return schema;
}

// Throws Fatal if T declares a field of its base class again, because the inherited methods would
// use the hidden member, which is neither carried over nor saved.
template <typename T> void require_no_hidden_field() {
    using Old = typename T::Previous;
    if constexpr (std::is_convertible_v<T*, Old*>) {
        const auto object = std::make_unique<T>();
        const auto locate = [](auto&... fields) { return std::vector<const void*>{&fields...}; };
        const auto inherited = std::apply(locate, Fields::tie(static_cast<Old&>(*object)));
        const auto own = std::apply(locate, Fields::tie(*object));
        for (size_t i = 0; const std::string_view name : kFieldNames<Old>) {
            if (std::ranges::count(own, inherited[i++]) ||
                !std::ranges::count(kFieldNames<T>, name))
                continue;
            throw Fatal(std::string(name_class<T>()) + " hides the field '" + std::string(name) +
                            "' of its base class. To change the type of a field, write a class "
                            "that is not derived from its predecessor",
                        78);
        }
    }
}

// Returns the message of the exception that is being handled. It is valid until the handler ends.
inline const char* current_exception_message() noexcept {
    try {
        throw;
    } catch (const std::exception& error) {
        return error.what();
    } catch (...) {
        return "an exception that is not derived from std::exception was thrown";
    }
}

// Whether an object of the class T can serve as its predecessor, because T only adds members and has
// no constructor or virtual function that would affect the base class.
template <typename T>
concept ExtendsPrevious = std::is_aggregate_v<T> && !std::is_polymorphic_v<T> &&
                          std::is_base_of_v<typename T::Previous, T>;

// An object of the class of the group's version, with the callbacks through which the runtime uses
// it. The `object` argument of the callbacks is a pointer to the Instance.
//
// The object for a class T is created as its last extension, which the templates call Full. A switch
// to an extension can then keep the object, including the members that are derived from its fields.
class Instance {
    friend class TestMachine;

  public:
    // Returns an instance for the newest class T and its previous classes.
    template <typename T> static std::unique_ptr<Instance> make() {
        auto instance = std::make_unique<Instance>();
        instance->add_class<T, T>();
        instance->reset<T, T>();
        return instance;
    }

    // Returns the type of the newest class.
    const assent_machine_type_t& type() const { return classes_.back().type; }
    const Description& description() const { return *description_; }
    void* object() const { return object_.get(); }
    // Throws std::logic_error unless the group has the version of T.
    template <typename T> T& object_as() const {
        if (description_ == &description_of<T>()) return *static_cast<T*>(object());
        throw std::logic_error("the state has the class of version " +
                               std::to_string(description_->version) +
                               ". Name that class, as in state<Previous>()");
    }

    std::string encode_fields() {
        Writer writer;
        save_(writer, object());
        return std::move(writer.buffer());
    }

    // The Server that owns this instance, if any.
    Server* server = nullptr;
    // Only the test kit sets this log.
    TopicLog* topic_log = nullptr;

  private:
    struct Class {
        std::vector<assent_method_t> methods;
        assent_machine_type_t type{};
    };

    template <typename T, typename Full> const assent_machine_type_t* add_class() {
        static_assert(Struct<T>,
                      "a state machine must list its data members with ASSENT_FIELDS(...)");
        static_assert(
            std::is_default_constructible_v<T>,
            "a state machine must be default-constructible, because all replicas must start "
            "from the same state. Pass settings to it in a command.");
        const Description& description = description_of<T>();
        Class added;
        assent_machine_type_t& type = added.type;
        if constexpr (HasPrevious<T>) {
            require_no_hidden_field<T>();
            using Old = typename T::Previous;
            type.previous = add_class<Old, std::conditional_t<ExtendsPrevious<T>, Full, Old>>();
            type.upgrade = &on_upgrade<T, Full>;
        }
        for (const auto& entry : description.methods)
            added.methods.push_back({entry->name.c_str(), entry->kind, entry->signature.c_str(),
                                     entry->flags | ASSENT_METHOD_SHARE_WATCHES});
        type.size = sizeof type;
        type.version = description.version;
        type.methods = added.methods.data();
        type.method_count = added.methods.size();
        type.schema = schema_of<T>().data();
        type.schema_length = schema_of<T>().size();
        type.check_arguments = &on_check_arguments<T>;
        type.execute = &on_execute;
        type.handle_event = &on_event;
        type.create = &on_create<T, Full>;
        type.save = &on_save;
        type.load = &on_load<T, Full>;
        type.has_create_handler = description.create_handler != nullptr;
        type.has_upgrade_handler = description.upgrade_handler != nullptr;
        return &classes_.emplace_back(std::move(added)).type;
    }

    // Replaces the object with one of the class T in its initial state.
    template <typename T, typename Full> T& reset() { return adopt<T>(std::make_shared<Full>()); }

    // In a child of fork(), destroying the object would copy all of its pages.
    void retain_in_child() {
        if (::getpid() != process_) retained_.push_back(object_);
    }

    template <typename T> T& adopt(std::shared_ptr<T> adopted) {
        object_ = std::move(adopted);
        description_ = &description_of<T>();
        save_ = [](Writer& writer, const void* saved) {
            detail::encode(writer, *static_cast<const T*>(saved));
        };
        return *static_cast<T*>(object());
    }

    void run_load_handler() {
        if (!description_->load_handler) return;
        const std::string before = topic_log ? encode_fields() : "";
        description_->load_handler(object());
        if (topic_log && encode_fields() != before)
            throw std::logic_error("the handler for on_load() has changed a field");
    }

    template <typename T, typename Full> void migrate(const assent_context_t& values) {
        const Description& newer = description_of<T>();
        auto old = std::static_pointer_cast<typename T::Previous>(object_);
        if constexpr (ExtendsPrevious<T>) {
            if (!newer.upgrade_handler && newer.discards.empty() &&
                newer.load_owner == description_->load_owner)
                return void(adopt(std::static_pointer_cast<T>(old)));
        }
        retain_in_child();
        const Carrier carrier{{newer.discards.begin(), newer.discards.end()}};
        if (newer.upgrade_handler) {
            carrier.carry_fields(std::as_const(*old), reset<T, Full>());
            run_load_handler();
            Context context(values, newer, topic_log);
            newer.upgrade_handler(object(), context, old.get());
            // The derived members must equal those of a replica that restarts now.
            const auto migrated = std::static_pointer_cast<T>(object_);
            Carrier().carry_fields(*migrated, reset<T, Full>());
        } else {
            carrier.carry_fields(*old, reset<T, Full>());
        }
        old.reset();
        run_load_handler();
    }

    // Runs `work` and converts its exception to a status. `failure` is the status for an exception
    // that has no special meaning. Work that cannot change the state survives a lack of memory,
    // because one client could otherwise stop every replica with an absurd argument.
    template <typename Work>
    static assent_call_status_t catch_errors(assent_output_t* output, assent_call_status_t failure,
                                             bool changes_state, const Work& work) noexcept {
        try {
            work();
            return ASSENT_CALL_OK;
        } catch (const MalformedArguments& error) {
            assent_output_error_set(output, nullptr, error.message.c_str());
            return ASSENT_CALL_INVALID;
        } catch (const Refused& error) {
            assent_output_error_set(output, error.name().c_str(), error.what());
            return failure == ASSENT_CALL_FAILED ? ASSENT_CALL_REFUSED : failure;
        } catch (const std::bad_alloc&) {
            assent_output_error_set(output, nullptr, "the process is out of memory");
            return changes_state ? ASSENT_CALL_FATAL : ASSENT_CALL_FAILED;
        } catch (const Fatal& error) {
            assent_output_error_set(output, nullptr, error.what());
            return ASSENT_CALL_FATAL;
        } catch (...) {
            assent_output_error_set(output, nullptr, current_exception_message());
            return failure;
        }
    }

    template <typename T>
    static assent_call_status_t on_check_arguments(void*, size_t method, const void* arguments,
                                                   size_t length, assent_output_t* output) {
        const MethodEntry& entry = *description_of<T>().methods[method];
        const std::string_view bytes(static_cast<const char*>(arguments), length);
        return catch_errors(output, ASSENT_CALL_INVALID, false,
                            [&entry, bytes] { entry.check_arguments(entry.name, bytes); });
    }

    static assent_call_status_t on_execute(void* self, size_t method, const void* arguments,
                                           size_t length, const assent_context_t* values,
                                           assent_output_t* output) {
        Instance& instance = *static_cast<Instance*>(self);
        const MethodEntry& entry = *instance.description().methods[method];
        const std::string_view bytes(static_cast<const char*>(arguments), length);
        const auto work = [&instance, &entry, bytes, values, output] {
            Context context(*values, instance.description(), instance.topic_log);
            Writer result(output);
            result.rejects_unknown_enumerators = true;
            entry.execute(instance.object(), entry.name, bytes, context, result);
            result.flush();
        };
        return catch_errors(output, ASSENT_CALL_FAILED, entry.kind != ASSENT_METHOD_QUERY, work);
    }

    static assent_call_status_t on_event(void* self, assent_event_t event,
                                         const assent_context_t* values, assent_output_t* output) {
        Instance& instance = *static_cast<Instance*>(self);
        const auto& handlers = instance.description().event_handlers;
        if (static_cast<size_t>(event) >= handlers.size() || !handlers[event])
            return ASSENT_CALL_OK;
        return catch_errors(output, ASSENT_CALL_FAILED, true,
                            [&instance, &handlers, event, values] {
                                Context context(*values, instance.description(),
                                                instance.topic_log);
                                const bool is_replica =
                                    event == ASSENT_NODE_JOINED || event == ASSENT_NODE_LEFT;
                                handlers[event](instance.object(), context,
                                                {values->sender, values->sender_node, is_replica});
                            });
    }

    template <typename T, typename Full>
    static assent_call_status_t on_create(void* self, const assent_context_t* values,
                                          assent_output_t* output) {
        Instance& instance = *static_cast<Instance*>(self);
        return catch_errors(output, ASSENT_CALL_FAILED, true, [&instance, values] {
            const Description& description = description_of<T>();
            instance.retain_in_child();
            if (instance.description_ != &description) instance.reset<T, Full>();
            Context context(*values, description, instance.topic_log);
            if (description.create_handler) description.create_handler(instance.object(), context);
        });
    }

    template <typename T, typename Full>
    static assent_call_status_t on_upgrade(void* self, const assent_context_t* values,
                                           assent_output_t* output) {
        return catch_errors(output, ASSENT_CALL_FAILED, true, [self, values] {
            static_cast<Instance*>(self)->migrate<T, Full>(*values);
        });
    }

    static assent_call_status_t on_save(void* self, assent_output_t* output) {
        Instance& instance = *static_cast<Instance*>(self);
        return catch_errors(output, ASSENT_CALL_FAILED, false, [&instance, output] {
            Writer writer(output);
            instance.save_(writer, instance.object());
            writer.flush();
        });
    }

    template <typename T, typename Full>
    static assent_call_status_t on_load(void* self, const void* data, size_t length,
                                        assent_output_t* output) {
        Instance& instance = *static_cast<Instance*>(self);
        return catch_errors(output, ASSENT_CALL_FAILED, true, [&instance, data, length] {
            Reader reader({static_cast<const char*>(data), length});
            reader.rejects_unknown_fields = true;
            // The old object is destroyed first, so that two large states never exist at once.
            detail::decode(reader, instance.reset<T, Full>());
            reader.require_end();
            instance.run_load_handler();
        });
    }

    // Oldest first.
    std::list<Class> classes_;
    // These three members belong to the class of the group's version.
    const Description* description_ = nullptr;
    std::shared_ptr<void> object_;
    void (*save_)(Writer&, const void* object) = nullptr;
    const pid_t process_ = ::getpid();
    std::vector<std::shared_ptr<void>> retained_;
};

}  // namespace detail
}  // namespace assent

#endif

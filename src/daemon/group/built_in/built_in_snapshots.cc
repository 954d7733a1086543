#include "daemon/group/built_in/built_in_snapshots.h"

#include <algorithm>
#include <utility>

namespace assent {

using Kind = SnapshotStep::Kind;

void BuiltInSnapshots::handle_message(const pb::ToApplication& message) {
    if (message.has_snapshot_save()) {
        const auto& save = message.snapshot_save();
        save_ = Save{save.id(), save.chunk_bytes(), save.window_bytes(), 0, 0, {}, 0, true};
        submit_step_({Kind::save, save_->id, save_->chunk_bytes});
    } else if (message.has_snapshot_ack() && save_) {
        save_->acked_bytes = std::max(save_->acked_bytes, message.snapshot_ack().bytes());
        send_chunks();
    } else if (message.has_snapshot_abort() && save_) {
        save_.reset();
        submit_step_({Kind::end_save});
    } else if (message.has_snapshot_load()) {
        const auto& load = message.snapshot_load();
        load_ = Load{load.id(), 0, {load.cluster_high(), load.cluster_low()}, load.is_trial()};
    } else if (message.has_snapshot_chunk() && load_) {
        submit_step_({Kind::load, load_->id, 0, message.snapshot_chunk().data()});
    } else if (message.has_snapshot_end() && load_) {
        if (message.snapshot_end().code() == pb::DONE) {
            submit_step_({load_->is_trial ? Kind::check : Kind::install,
                          load_->id,
                          0,
                          {},
                          Index(message.snapshot_end().index()),
                          load_->cluster});
        } else {
            load_.reset();
            submit_step_({Kind::end_load});
        }
    }
}

void BuiltInSnapshots::handle_completed_step(SnapshotStepResult&& completed) {
    if (completed.kind == Kind::save) {
        if (save_ && save_->id == completed.id) handle_saved_piece(std::move(completed));
        return;
    }
    if (!load_ || load_->id != completed.id) return;
    if (!completed.chunk || completed.kind != Kind::load) return finish_load(completed.chunk);
    load_->acked_bytes += completed.size;
    pb::FromApplication message;
    message.mutable_snapshot_ack()->set_id(load_->id);
    message.mutable_snapshot_ack()->set_bytes(load_->acked_bytes);
    send_to_driver_(message);
}

void BuiltInSnapshots::abort_transfers() {
    if (save_) submit_step_({Kind::end_save});
    if (load_) submit_step_({Kind::end_load});
    save_.reset();
    load_.reset();
}

void BuiltInSnapshots::handle_saved_piece(SnapshotStepResult&& completed) {
    if (!completed.chunk) return finish_save(Error{completed.chunk.error()});
    if (completed.chunk->bytes.empty()) return finish_save(completed.chunk->index);
    save_->unsent_data = std::move(completed.chunk->bytes);
    save_->estimated_bytes = completed.chunk->estimated_total_bytes;
    save_->next_piece_requested = false;
    send_chunks();
}

// Sends as many chunks as the window allows. Once the current piece has been sent, requests the
// next one so that it is produced while this one is in flight.
void BuiltInSnapshots::send_chunks() {
    size_t offset = 0;
    while (offset < save_->unsent_data.size() &&
           save_->sent_bytes - save_->acked_bytes < save_->window_bytes) {
        const size_t size =
            std::min({save_->chunk_bytes, save_->unsent_data.size() - offset,
                      size_t(save_->window_bytes - (save_->sent_bytes - save_->acked_bytes))});
        pb::FromApplication message;
        pb::SnapshotChunk& chunk = *message.mutable_snapshot_chunk();
        chunk.set_id(save_->id);
        chunk.set_offset(save_->sent_bytes);
        chunk.set_estimated_bytes(save_->estimated_bytes);
        chunk.set_data(save_->unsent_data.substr(offset, size));
        offset += size;
        save_->sent_bytes += size;
        send_to_driver_(message);
        if (!save_) return;
    }
    save_->unsent_data.erase(0, offset);
    if (!save_->unsent_data.empty() || std::exchange(save_->next_piece_requested, true)) return;
    submit_step_({Kind::save, save_->id, save_->chunk_bytes});
}

void BuiltInSnapshots::finish_save(const Result<Index>& saved) {
    pb::FromApplication message;
    pb::SnapshotEnd& end = *message.mutable_snapshot_end();
    end.set_id(save_->id);
    end.set_code(saved ? pb::DONE : pb::OTHER_ERROR);
    end.set_reason(saved ? "" : saved.error());
    end.set_index(saved ? saved->value : 0);
    end.set_bytes(save_->sent_bytes);
    save_.reset();
    submit_step_({Kind::end_save});
    send_to_driver_(message);
}

void BuiltInSnapshots::finish_load(const Result<SnapshotChunk>& last_step) {
    pb::FromApplication message;
    message.mutable_snapshot_loaded()->set_id(load_->id);
    message.mutable_snapshot_loaded()->set_code(last_step ? pb::DONE : pb::OTHER_ERROR);
    if (!last_step) message.mutable_snapshot_loaded()->set_reason(last_step.error());
    load_.reset();
    submit_step_({Kind::end_load});
    send_to_driver_(message);
}

}  // namespace assent

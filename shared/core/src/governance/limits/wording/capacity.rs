//! Messages about collections that have reached their maximum size.

messages! {
    too_many_cooldowns(count, max) {
        current: "{count} services are in a cooldown; the limit is {max} (`cooldowns_max`)",
        legacy: "cooldowns_max: {count} services are in a cooldown, {max} may be",
    }
    tokens_exhausted(count, max) {
        current: "{count} of {max} fencing tokens of this restore epoch are used: restore a backup \
            to start a new epoch",
        legacy: "tokens: {count} tokens of this restore epoch are spent: restore a backup, {max} \
            may be",
    }
    too_many_leases(count, max) {
        current: "other automation holds {count} leases; the limit is {max} (`leases_max`)",
        legacy: "leases_max: {count} leases are held by other automation, {max} may be",
    }
    too_many_waiters(count, max) {
        current: "{count} requests are waiting for leases; the limit is {max} (`waiters_max`)",
        legacy: "waiters_max: {count} requests wait for leases, {max} may be",
    }
    too_many_clients(count, max) {
        current: "replies are cached for {count} clients; the limit is {max} (`principals_max`)",
        legacy: "principals_max: {count} principals have answers kept, {max} may be",
    }
    reply_cache_full(count, max) {
        current: "{count} replies are cached; the limit is {max} (`requests_total_max`): retry in \
            a minute",
        legacy: "requests_total_max: {count} answers are kept: retry in a minute, {max} may be",
    }
    client_reply_cache_full(count, principal, max) {
        current: "{count} replies to {principal} are cached; the limit is {max} (`requests_max`): \
            send `forget_answers` for those received, or retry in a minute with the same request \
            id",
        legacy: "requests_max: {count} answers to {principal} are kept: forget those that have \
            come, or retry in a minute with the same request id, {max} may be",
    }
    too_many_clusters(count, max) {
        current: "{count} clusters are registered; the limit is {max} (`clusters_max`): remove one \
            with `picket cluster retire`",
        legacy: "clusters_max: {count} clusters are served (a person can retire one), {max} may be",
    }
    too_many_episodes(count, max) {
        current: "{count} episodes were recorded in the last day; the limit is {max} \
            (`episodes_max`)",
        legacy: "episodes_max: {count} episodes of the last day are remembered, {max} may be",
    }
    too_many_adjudications(count, max) {
        current: "{count} episodes were recorded in the last day; the limit is {max} \
            (`episodes_max`): adjudicate again later",
        legacy: "episodes_max: {count} episodes of the last day are remembered (adjudicate again \
            later), {max} may be",
    }
    too_many_node_ids(count, max) {
        current: "the group has {count} current and former members; the limit is {max}",
        legacy: "members: {count} ids were ever members, {max} may be",
    }
    ledger_full(count, max) {
        current: "{count} ledger entries are open; the limit is {max} (`entries_open_max`)",
        legacy: "entries_open_max: {count} entries are open, {max} may be",
    }
    ledger_full_during_restore(count, max) {
        current: "{count} ledger entries are open; the limit is {max} (`entries_open_max`): \
            resolve some so that the journal upload can continue",
        legacy: "entries_open_max: {count} entries are open (resolve some, then the journal is \
            read on), {max} may be",
    }
    history_full(count, id, max) {
        current: "the history of {id} has {count} states; the limit is {max}: resolve it manually",
        legacy: "history: {count} states of {id} (resolve it by hand), {max} may be",
    }
    too_many_removed_services(count, max) {
        current: "the command removes {count} services; the limit is {max}",
        legacy: "services that are gone: {count} services in one command, {max} may be",
    }
    too_many_answers_to_forget(count, max) {
        current: "the command lists {count} answers to forget; the limit is {max}",
        legacy: "answers to forget: {count} requests in one command, {max} may be",
    }
    journal_page_too_long(count, max) {
        current: "the journal page has {count} actions; the limit is {max}",
        legacy: "journal page: {count} acts in one page, {max} may be",
    }
}

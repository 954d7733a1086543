// Calls Mirror in tenant_service.py through two generated clients, and prints the results.
// test_gateway.py replaces the names that start with a dollar sign.
import { Api } from "./Api";
import * as hey from "./hey";
import { client } from "./hey/client.gen";

const baseUrl = "http://127.0.0.1:5411";
const headers = { Authorization: "$BEARER" };
const query = {
    start: new Date(Date.UTC(2027, 0)).toISOString(),
    every: "PT1M",
    id: "9007199254740993",
    text: "a+b &c",
};

// Compiles only if a tuple keeps its types, and a result has its fields with defaults.
function checkTypes(_: { pair: [string, number | string]; order: { key: object } }) {}

async function useSwagger() {
    const api = new Api({ baseUrl, baseApiParams: { headers } }).v1;
    const values = (await api.reflect({ values: $VALUES })).data;
    checkTypes(values);
    const refusal = await api.find({ name: "a" }).catch((response) => response);
    return [
        (await api.reflect({ values })).data,
        (await api.show(query)).data,
        (await api.page({ owner: null, limit: null })).data,
        (await api.page({ owner: "null" })).data,
        refusal.status,
        refusal.error.error_name,
    ];
}

async function useHey() {
    const values = (await hey.reflect({ body: { values: $VALUES }, throwOnError: true })).data;
    checkTypes(values);
    const refusal = await hey.find({ query: { name: "a" } });
    return [
        (await hey.reflect({ body: { values } })).data,
        (await hey.show({ query })).data,
        (await hey.page({ body: { owner: null, limit: null } })).data,
        (await hey.page({ body: { owner: "null" } })).data,
        refusal.response?.status,
        refusal.error?.error_name,
    ];
}

async function watchWithHey() {
    const seen = [];
    const controller = new AbortController();
    const { stream } = await hey.watchFind({ query: { name: "a" }, signal: controller.signal });
    for await (const { event, data } of stream) {
        if (event === "failure") {
            seen.push(data.error_name);
            await hey.add({ body: { name: "a", step: 5 }, headers: { "Idempotency-Key": "a" } });
        } else if (event === "result") {
            seen.push(data.gib);
            break;
        }
    }
    controller.abort();
    return seen;
}

async function main() {
    client.setConfig({ baseUrl, headers });
    for (const run of [useSwagger, useHey, watchWithHey]) console.log(JSON.stringify(await run()));
}

main();

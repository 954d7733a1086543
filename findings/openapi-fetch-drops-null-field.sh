#!/bin/bash
# An OpenAPI 3.1 document describes an object with a required property of the type "null". A program
# sends and receives that object with openapi-fetch.
#
# Expected: the property has the type null, as in the declarations that openapi-typescript writes.
# Actual: openapi-fetch removes the property from its types. A valid request does not compile, a
# request without the required property does, and the property of a response cannot be read.
#
# Seen with openapi-fetch 0.17.0 and openapi-typescript 7.13.0 on 2026-12-31:
#   read.ts: error TS2339
#   valid.ts: error TS2322
#
# Requires npm.
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.
set -u
work=$(mktemp -d) || exit 2
trap 'rm -rf "$work"' EXIT
cd "$work" || exit 2

npm install --prefix . --silent --ignore-scripts openapi-fetch@0.17.0 typescript@5.9.3 \
    openapi-typescript-helpers@0.1.0 openapi-typescript@7.13.0 || exit 2
content='"content": {"application/json": {"schema": {"type": "object", "required": ["id", "data"],
    "properties": {"id": {"type": "integer"}, "data": {"type": "null"}}}}}'
cat >api.json <<END
{"openapi": "3.1.0", "info": {"title": "Echo", "version": "1"}, "paths": {"/": {"post": {
    "requestBody": {$content}, "responses": {"200": {"description": "The request", $content}}}}}}
END
npx openapi-typescript api.json -o api.ts >/dev/null && grep -q 'data: null;' api.ts || exit 2

client='import create from "openapi-fetch"; import type { paths } from "./api"; create<paths>()'
echo "$client.POST('/', { body: { id: 1, data: null } });" >valid.ts
echo "$client.POST('/', { body: { id: 1 } });" >invalid.ts
echo "$client.POST('/').then((response) => response.data?.data);" >read.ts
npx tsc --noEmit --strict --skipLibCheck --target es2022 --module preserve ./*.ts |
    sed -n 's/([0-9,]*)\(: error TS[0-9]*\).*/\1/p' | tee seen
diff - seen <<'END'
read.ts: error TS2339
valid.ts: error TS2322
END

/** Defines HPACK's static table (RFC 7541, appendix A) and the type that represents a header field. */

/** A header name and value. Both are Latin-1 strings, with one character per byte. */
export interface HeaderField {
  readonly name: string;
  readonly value: string;
  /** False if the name or value contains characters that HTTP/2 forbids. A request with such a field is malformed. */
  readonly sound: boolean;
}

/** The entries of the static table in index order, each written as `name: value` or as a name alone. */
const rows = `
:authority
:method: GET
:method: POST
:path: /
:path: /index.html
:scheme: http
:scheme: https
:status: 200
:status: 204
:status: 206
:status: 304
:status: 400
:status: 404
:status: 500
accept-charset
accept-encoding: gzip, deflate
accept-language
accept-ranges
accept
access-control-allow-origin
age
allow
authorization
cache-control
content-disposition
content-encoding
content-language
content-length
content-location
content-range
content-type
cookie
date
etag
expect
expires
from
host
if-match
if-modified-since
if-none-match
if-range
if-unmodified-since
last-modified
link
location
max-forwards
proxy-authenticate
proxy-authorization
range
referer
refresh
retry-after
server
set-cookie
strict-transport-security
transfer-encoding
user-agent
vary
via
www-authenticate`;

/** The HPACK static table. HPACK indexes start at 1, so the field with index `i` is at array position `i - 1`. */
export const staticTable: readonly HeaderField[] = rows
  .trim()
  .split('\n')
  .map((row) => {
    const [name = '', value = ''] = row.split(/(?<=.): /);
    return { name, value, sound: true };
  });

/** The fixed overhead that HPACK adds to the lengths of a field's name and value when calculating its size. */
export const fieldOverheadBytes = 32;

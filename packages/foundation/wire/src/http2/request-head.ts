/** Parses and validates the headers of an HTTP/2 request, as RFC 9113 (section 8) requires. */
import type { HeaderField } from './static-table.ts';

export interface RequestHead {
  readonly method: string;
  readonly path: string;
  readonly authority: string;
  /** The value of the `content-length` header, if the client sent one. */
  readonly contentLength: number | undefined;
  /** The regular header fields, in order, without the pseudo-headers. */
  readonly fields: readonly HeaderField[];
}

const pseudoNames: ReadonlySet<string> = new Set([':method', ':scheme', ':path', ':authority']);
/** The connection-specific headers of HTTP/1.1, which HTTP/2 forbids. */
const connectionNames: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
]);

/** Parses the header fields of a request. Returns undefined if the request is malformed. */
export function readRequestHead(list: readonly HeaderField[]): RequestHead | undefined {
  const pseudo: Record<string, string> = {};
  let at = 0;
  for (; list[at]?.name.startsWith(':') === true; at++) {
    const field = list[at];
    if (!field?.sound || !pseudoNames.has(field.name) || field.name in pseudo) return undefined;
    pseudo[field.name] = field.value;
  }
  const { ':method': method, ':scheme': scheme, ':path': path, ':authority': authority } = pseudo;
  if (method === undefined || scheme === undefined || path === undefined || path === '') return undefined;
  const fields = list.slice(at);
  if (!fields.every(isSoundRegular)) return undefined;
  const announced = fields.find(({ name }) => name === 'content-length')?.value;
  if (announced !== undefined && !/^\d{1,15}$/.test(announced)) return undefined;
  return {
    method,
    path,
    authority: authority ?? fields.find(({ name }) => name === 'host')?.value ?? '',
    contentLength: announced === undefined ? undefined : Number(announced),
    fields,
  };
}

/** Returns true if the header fields are valid as trailers. */
export function areTrailers(list: readonly HeaderField[]): boolean {
  return list.every(isSoundRegular);
}

function isSoundRegular({ name, value, sound }: HeaderField): boolean {
  if (!sound || name.startsWith(':') || connectionNames.has(name)) return false;
  return name !== 'te' || value === 'trailers';
}

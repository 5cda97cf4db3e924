/**
 * Kubernetes' CEL URL library, as in `url('https://example.com:80/a?b=c').getHost()`. URLs are parsed as in Go, and are
 * not normalized.
 */
import {
  type CelType,
  type Functions,
  type Overload,
  type Value,
  type ValueMap,
  createFailure,
  createList,
  createMap,
  memberOverload,
  opaqueType,
  parameters,
  globalOverload,
  stringScanCost,
  sizeOfFirst,
  types,
} from '@flotilla/cel';

const { string } = parameters;

interface Url {
  readonly text: string;
  readonly scheme: string;
  /** The host with its port. */
  readonly host: string;
  readonly path: string;
  readonly query: string;
}

const urlType = opaqueType<Url>('kubernetes.URL');

const parts = /^(?:([A-Za-z][A-Za-z0-9+.-]*):)?(?:\/\/([^/?#]*))?([^?#]*)(?:\?([^#]*))?/u;
const badEscape = /%(?![0-9a-fA-F]{2}).{0,2}/u;

/** Returns Go's error message for an invalid request URI, or undefined if the URI is valid. */
function problemOf(text: string, { host }: Url): string | undefined {
  if (text === '') return 'empty url';
  // eslint-disable-next-line no-control-regex -- these are the characters that are refused
  if (/[\u0000-\u001f\u007f]/u.test(text)) return 'net/url: invalid control character in URL';
  if (text.startsWith(':')) return 'missing protocol scheme';
  if (!/^(?:\/|\*$|[A-Za-z][A-Za-z0-9+.-]*:)/u.test(text)) return 'invalid URI for request';
  const [port] = /:[^\]:]*$/u.exec(host) ?? [];
  if (port !== undefined && !/^:\d*$/u.test(port)) return `invalid port ${JSON.stringify(port)} after host`;
  const [space] = /[ <>"]/u.exec(host) ?? [];
  if (space !== undefined) return `invalid character ${JSON.stringify(space)} in host name`;
  const [escape] = badEscape.exec(text) ?? [];
  return escape === undefined ? undefined : `invalid URL escape ${JSON.stringify(escape)}`;
}

function parseUrl(text: string): Value {
  const [, scheme = '', authority, path = '', query = ''] = parts.exec(text) ?? [];
  const host = (authority ?? '').replace(/^.*@/u, '');
  // An opaque URL such as `mailto:somebody` has no path.
  const hasPath = scheme === '' || authority !== undefined || path.startsWith('/');
  const url: Url = { text, scheme: scheme.toLowerCase(), host, path: hasPath ? path : '', query };
  const problem = problemOf(text, url);
  if (problem === undefined) return urlType.make(url, text);
  return createFailure(`URL parse error during conversion from string: parse ${JSON.stringify(text)}: ${problem}`);
}

export const isUrl = (text: string): boolean => urlType.accepts(parseUrl(text));

/**
 * Percent-encodes a URL path. The round trip through a Buffer replaces any lone surrogate, which would make
 * `encodeURIComponent` throw.
 */
const escaped = (path: string): string =>
  Buffer.from(path)
    .toString()
    .replaceAll(/[^\w\-.~!$&'()*+,;=:@/%[\]]+/gu, encodeURIComponent);

function valuesOf(query: string): ValueMap {
  const found = new Map<string, string[]>();
  for (const [name, value] of new URLSearchParams(query)) {
    const values = found.get(name) ?? [];
    values.push(value);
    found.set(name, values);
  }
  return createMap(Array.from(found, ([name, values]) => [name, createList(values)] as const));
}

const portPattern = /:(\d*)$/u;

function part(gives: CelType, read: (url: Url) => Value): readonly Overload[] {
  return [memberOverload({ takes: [urlType], gives, run: ([value]) => read(urlType.contentOf(value)) })];
}

export const urlFunctions: Functions = new Map([
  [
    'url',
    [
      globalOverload({
        takes: [string],
        gives: urlType.type,
        cost: stringScanCost({ of: 0, result: sizeOfFirst }),
        run: ([text]) => parseUrl(text),
      }),
    ],
  ],
  ['isURL', [globalOverload({ takes: [string], gives: types.bool, run: ([text]) => isUrl(text) })]],
  ['getScheme', part(types.string, ({ scheme }) => scheme)],
  ['getHost', part(types.string, ({ host }) => host)],
  ['getHostname', part(types.string, ({ host }) => host.replace(portPattern, '').replace(/^\[(.*)\]$/u, '$1'))],
  ['getPort', part(types.string, ({ host }) => portPattern.exec(host)?.[1] ?? '')],
  ['getEscapedPath', part(types.string, ({ path }) => escaped(path))],
  ['getQuery', part(types.map(types.string, types.list(types.string)), ({ query }) => valuesOf(query))],
]);

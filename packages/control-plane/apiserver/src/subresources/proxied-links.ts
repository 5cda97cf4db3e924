/**
 * Rewrites the redirects and HTML links of a proxied backend so that they lead through the proxy again: `/login`
 * becomes `/api/v1/namespaces/shop/pods/web/proxy/login`. Pages are read as Latin-1, which preserves all other bytes.
 */
import { unzipSync } from 'node:zlib';
import { ByteCollector } from '@flotilla/base';
import type { StreamAnswer } from '../http/exchange.ts';
import { RequestSlice } from '../request/scheduler.ts';

export interface ProxiedSite {
  /** The request's path up to and including `/proxy`. */
  readonly prefix: string;
  /** The `Host` header that the backend has received. */
  readonly host: string;
}

/** A larger page is passed on unchanged, because a page is rewritten in memory. */
const pageMaxBytes = 1024 * 1024;
const batchMinBytes = 64 * 1024;

export async function rewriteLinks(answer: StreamAnswer, site: ProxiedSite): Promise<StreamAnswer> {
  const { 'content-length': _, 'content-encoding': encoding, ...headers } = answer.headers;
  const { location, 'content-type': type } = headers;
  if (typeof location === 'string')
    return { ...answer, headers: { ...answer.headers, location: rewriteUrl(location, site) } };
  if (answer.code === 101 || answer.code === 206 || !/^text\/html\s*(?:;|$)/iu.test(String(type))) return answer;

  const source = answer.chunks[Symbol.asyncIterator]();
  const collected = new ByteCollector();
  while (collected.size <= pageMaxBytes) {
    const next = await source.next();
    if (next.done === true) break;
    for (const chunk of next.value) collected.add(chunk);
  }
  const body = collected.take();
  const page = body.length > pageMaxBytes ? undefined : encoding === undefined ? body : decompress(body);
  if (!page?.length) return { ...answer, chunks: prepend(body, source) };
  return { code: answer.code, headers, chunks: rewritePage(page.toString('latin1'), site) };
}

async function* prepend(first: Buffer, rest: AsyncIterator<readonly Buffer[]>): StreamAnswer['chunks'] {
  yield [first];
  yield* { [Symbol.asyncIterator]: () => rest };
}

function decompress(body: Buffer): Buffer | undefined {
  try {
    return unzipSync(body, { maxOutputLength: pageMaxBytes });
  } catch {
    // The page is too large, or its encoding is neither gzip nor deflate.
    return undefined;
  }
}

function rewriteUrl(url: string, { prefix, host }: ProxiedSite): string {
  const [origin = '', named = host] = /^(?:https?:)?\/\/([^/]*)/u.exec(url) ?? [];
  const path = url.slice(origin.length);
  const isOwn = named === host || `${named}:${url.startsWith('https') ? 443 : 80}` === host;
  if (!isOwn || !path.startsWith('/')) return url;
  // The apostrophe is the only character of a URL's path that could end an attribute's value.
  return path.startsWith(prefix) ? path : prefix.replaceAll("'", '%27') + path;
}

/** Yields the page in batches, because the prefixes can make it many times larger. */
async function* rewritePage(page: string, site: ProxiedSite): StreamAnswer['chunks'] {
  const slice = new RequestSlice();
  let batch = '';
  let copied = 0;
  for (const { start, url } of findLinks(page)) {
    batch += page.slice(copied, start) + rewriteUrl(url, site);
    copied = start + url.length;
    if (batch.length < batchMinBytes) continue;
    yield [Buffer.from(batch, 'latin1')];
    batch = '';
    if (slice.isOver) await slice.renew();
  }
  yield [Buffer.from(batch + page.slice(copied), 'latin1')];
}

// No match of these patterns can fail after its first characters, so a hostile page is still scanned in linear time.
const tagRest = `(?:"[^"]*"|'[^']*'|[^>])*`;
const comment = '<!--.*?(?:-->|$)';
const rawTextElement = String.raw`(<(script|style|textarea|title)(?=[\s>])${tagRest}).*?(?:</\2|$)`;
const markup = new RegExp(`${comment}|${rawTextElement}|(<[a-z]${tagRest})`, 'gis');
const attribute = /([^\s=]+)(?:(\s*=\s*)(?:(["'])(.*?)(?:\3|$)|(\S*)))?/gs;
const urlAttribute = /^(?:href|src|action|formaction|poster|cite|data|background|manifest|longdesc|usemap)$/iu;

function* findLinks(page: string): Generator<{ readonly start: number; readonly url: string }> {
  for (const tag of page.matchAll(markup)) {
    for (const match of (tag[1] ?? tag[3] ?? '').matchAll(attribute)) {
      const [, name = '', equals = '', quote = '', quoted, bare = ''] = match;
      const start = tag.index + match.index + name.length + equals.length + quote.length;
      if (urlAttribute.test(name)) yield { start, url: quoted ?? bare };
    }
  }
}

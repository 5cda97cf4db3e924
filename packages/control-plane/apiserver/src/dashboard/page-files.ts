/**
 * Serves the dashboard's static files under `/dashboard/`. They contain no cluster data, because the page calls the API
 * with its user's credentials.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { tolerateAsync } from '@flotilla/base';
import { documentAnswer, createDocument } from '../discovery/document.ts';
import type { Answer, Exchange } from '../http/exchange.ts';

export const pageRoot = '/dashboard/';

export interface Dashboard {
  readonly directory: string;
  /** Resolves to a message that explains why the dashboard is unavailable, or to undefined if the add-on is enabled. */
  readonly whyDisabled: () => Promise<string | undefined>;
}

const mediaTypes = new Map([
  ['html', 'text/html; charset=utf-8'],
  ['js', 'text/javascript; charset=utf-8'],
  ['css', 'text/css; charset=utf-8'],
  ['svg', 'image/svg+xml'],
]);

/**
 * The dashboard's Content-Security-Policy. The page may load resources only from this server and may not be framed.
 * Inline styles are allowed because the terminal and the editor need them.
 */
const policy =
  "default-src 'self'; style-src 'self' 'unsafe-inline'; object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/** Serves the file for a path under `pageRoot`. Returns undefined if the dashboard has no such file. */
export async function pageFile({ directory, whyDisabled }: Dashboard, exchange: Exchange): Promise<Answer | undefined> {
  const problem = await whyDisabled();
  if (problem !== undefined)
    return { code: 503, headers: { 'content-type': 'text/plain; charset=utf-8' }, body: problem };
  const name = exchange.url.pathname.slice(pageRoot.length) || 'index.html';
  const mediaType = mediaTypes.get(/^[\w-]{1,100}\.(\w+)$/.exec(name)?.[1] ?? '');
  if (mediaType === undefined) return undefined;
  const bytes = await tolerateAsync(['ENOENT'], () => readFile(join(directory, name)));
  if (!bytes) return undefined;
  const answer = documentAnswer(createDocument(bytes), exchange, mediaType);
  return { ...answer, headers: { ...answer.headers, 'content-security-policy': policy, 'cache-control': 'no-cache' } };
}

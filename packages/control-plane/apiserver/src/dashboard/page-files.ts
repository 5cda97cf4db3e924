/** The files of the dashboard, below `/dashboard/`. They hold nothing of the cluster: the page asks the API, with its user's rights. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import { documentAnswer, createDocument } from '../discovery/document.ts';
import type { Answer, Exchange } from '../http/exchange.ts';

export const pageRoot = '/dashboard/';

export interface Dashboard {
  readonly directory: string;
  /** Resolves with undefined while the add-on is enabled. */
  readonly whyDisabled: () => Promise<string | undefined>;
}

const mediaTypes = new Map([
  ['html', 'text/html; charset=utf-8'],
  ['js', 'text/javascript; charset=utf-8'],
  ['css', 'text/css; charset=utf-8'],
  ['svg', 'image/svg+xml'],
]);

/** The page loads from this server alone, and no other page may frame it. The terminal and the editor write styles of their own. */
const policy =
  "default-src 'self'; style-src 'self' 'unsafe-inline'; object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/** Answers a request for a path below `pageRoot`; undefined where the directory has no such file. */
export async function pageFile({ directory, whyDisabled }: Dashboard, exchange: Exchange): Promise<Answer | undefined> {
  const problem = await whyDisabled();
  if (problem !== undefined)
    return { code: 503, headers: { 'content-type': 'text/plain; charset=utf-8' }, body: problem };
  const name = exchange.url.pathname.slice(pageRoot.length) || 'index.html';
  const mediaType = mediaTypes.get(/^[\w-]{1,100}\.(\w+)$/.exec(name)?.[1] ?? '');
  if (mediaType === undefined) return undefined;
  try {
    const answer = documentAnswer(createDocument(await readFile(join(directory, name))), exchange, mediaType);
    return {
      ...answer,
      headers: { ...answer.headers, 'content-security-policy': policy, 'cache-control': 'no-cache' },
    };
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

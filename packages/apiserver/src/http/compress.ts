/** Compresses large answers for clients that accept it, as kube-apiserver does. */
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { HttpRequest } from '@flotilla/wire';
import type { Answer } from './exchange.ts';
import { bytesOf, sizeOf } from './send.ts';

/** Below this, it is not worth the time. */
const minBytes = 128 * 1024;
const compress = promisify(gzip);

export async function compressed({ headers }: HttpRequest, answer: Answer): Promise<Answer> {
  const accepts = /(?:^|,)\s*gzip\s*(?:,|$)/.test(headers['accept-encoding']?.toString() ?? '');
  if (!accepts || answer.code !== 200 || sizeOf(answer.body) < minBytes) return answer;
  const body = await compress(bytesOf(answer.body), { level: 1 });
  const vary = [answer.headers['vary'] ?? [], 'Accept-Encoding'].flat().join(', ');
  return { ...answer, headers: { ...answer.headers, 'content-encoding': 'gzip', vary }, body };
}

/**
 * Serves the files of the node's /var/log at `/logs/`, with a page of links for each directory. Nothing outside that
 * directory is served, even through a symlink, because a pod that mounts /var/log can create one.
 */
import { constants } from 'node:fs';
import { open, readdir, readlink, realpath } from 'node:fs/promises';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { errorCodeOf } from '@flotilla/base';
import { isBelow } from '@flotilla/linux';
import { HttpProblem } from './http-problem.ts';

export interface NodeLogRequest {
  /** The decoded segments of the path below `/logs`. */
  readonly segments: readonly string[];
  readonly query: URLSearchParams;
  readonly response: ServerResponse;
}

const notFound = (): HttpProblem => new HttpProblem(404, '404 page not found');

async function listing(directory: string): Promise<string> {
  const links = (await readdir(directory, { withFileTypes: true })).map((entry) => {
    const end = entry.isDirectory() ? '/' : '';
    const text = entry.name.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
    return `<a href="${encodeURIComponent(entry.name)}${end}">${text}${end}</a>\n`;
  });
  return `<!doctype html>\n<pre>\n${links.toSorted().join('')}</pre>\n`;
}

async function serveEntry(root: string, { segments, response }: NodeLogRequest): Promise<void> {
  const path = await realpath(join(root, ...segments));
  if (!isBelow(path, root)) throw notFound();
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW);
  try {
    // On Linux, the descriptor tells what was really opened, in case a directory has just been replaced by a symlink.
    const opened = process.platform === 'linux' ? `/proc/self/fd/${file.fd}` : undefined;
    if (opened !== undefined && !isBelow(await readlink(opened), root)) throw notFound();
    const stats = await file.stat();
    if (stats.isDirectory()) {
      const page = await listing(opened ?? path);
      response.writeHead(200, { 'Content-Type': 'text/html; charset=utf-8' }).end(page);
      return;
    }
    if (!stats.isFile()) throw notFound();
    response.writeHead(200, { 'Content-Type': 'text/plain', 'X-Content-Type-Options': 'nosniff' });
    await pipeline(file.createReadStream({ autoClose: false }), response);
  } finally {
    await file.close();
  }
}

export async function serveNodeLog(directory: string, request: NodeLogRequest): Promise<void> {
  if (request.query.has('query')) throw new HttpProblem(400, "this kubelet can't query the logs of services");
  try {
    await serveEntry(await realpath(directory), request);
  } catch (error) {
    throw ['ENOENT', 'ENOTDIR', 'ELOOP', 'ERR_INVALID_ARG_VALUE'].includes(errorCodeOf(error) ?? '')
      ? notFound()
      : error;
  }
}

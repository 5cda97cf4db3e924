/**
 * Rewrites the positions in a failed test's output from the compiled JavaScript to its TypeScript source. Node's
 * `--enable-source-maps` would cost a fifth of the CPU time of every test that passes.
 */
import { existsSync, readFileSync } from 'node:fs';
import { SourceMap, type SourceMapPayload } from 'node:module';
import { dirname, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root } from './suites.ts';

const inRoot = [pathToFileURL(root).href, root].map((path) => path.replaceAll(/[^\w/]/g, '\\$&')).join('|');
const compiled = String.raw`(?:[\w.@-]+/)*dist(?:-test|-tools)?/[\w./-]+\.c?js`;
/** Matches a frame of a stack, which may have an absolute path, and the `at` field of tap's diagnostics. */
const position = new RegExp(
  String.raw`(?:${inRoot})?(${compiled})(:|\s+lineNumber: )(\d+)(:|\s+columnNumber: )(\d+)`,
  'g',
);

export function withSourcePositions(output: string): string {
  const maps = new Map<string, SourceMap | undefined>();
  return output.replaceAll(position, (whole, file: string, toLine: string, line: string, toColumn: string, column) => {
    const path = resolve(root, `${file}.map`);
    if (!maps.has(path)) maps.set(path, readMap(path));
    const entry = maps.get(path)?.findEntry(Number(line) - 1, Number(column) - 1);
    if (entry === undefined || !('originalSource' in entry)) return whole;
    const source = relative(root, resolve(dirname(path), entry.originalSource));
    return `${source}${toLine}${entry.originalLine + 1}${toColumn}${entry.originalColumn + 1}`;
  });
}

const readMap = (path: string): SourceMap | undefined =>
  existsSync(path) ? new SourceMap(JSON.parse(readFileSync(path, 'utf8')) as SourceMapPayload) : undefined;

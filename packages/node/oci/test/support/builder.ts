/**
 * An image builder for tests in which RUN executes no command. Instead, the test receives each RUN step and can write
 * the step's file changes to its overlay upper directory.
 */
import { mkdirSync, mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { createManualClock } from '@flotilla/base';
import { type BuildRequest, type RunStep, build } from '@flotilla/oci/build';
import { type Files, writeFiles } from './build-files.ts';
import { type ImageContent, readImage } from './image-bench.ts';
import { createImage, openLibrary, ownUser } from './library.ts';

// The umask is fixed because the file modes that the tests expect for copied files depend on it.
process.umask(0o022);

export interface BuildResult extends ImageContent {
  readonly id: string;
  readonly names: readonly string[];
  readonly output: string;
  /** The complete config document of the built image. */
  readonly document: Readonly<Record<string, unknown>>;
  /** Paths of the tar archives of the image's layers. */
  readonly layers: readonly string[];
}

interface Options extends Partial<BuildRequest> {
  readonly signal?: AbortSignal;
  readonly onLine?: (line: string) => void;
  /** Simulates the command of a RUN step. Returns the exit code; no return value means 0. */
  readonly onRun?: (step: RunStep, upper: string) => Promise<number | void> | number | void;
  readonly users?: typeof ownUser;
}

const baseLayer = [
  ...['etc/', 'usr/', 'usr/lib/', 'old/'].map((name) => ({ name })),
  { name: 'lib', type: 'symlink', linkname: 'usr/lib', mode: 0o777 },
  { name: 'old/file', text: 'old', uid: 7, gid: 8 },
  { name: 'etc/passwd', text: 'root:x:0:0::/root:/bin/sh\nweb:x:101:102::/home/web:/bin/sh\n' },
  { name: 'etc/group', text: 'root:x:0:\nweb:x:102:\nstaff:x:50:web\n' },
] as const;

/** Opens a test builder whose image store contains the image `base`. Its manual clock starts at 2026-01-01. */
export async function openBuilder(t: Test) {
  const clock = createManualClock();
  const { root: directory, library, add, list } = openLibrary(t, { clock });
  await add('docker.io/library/base:latest', await createImage({ layers: [baseLayer] }));
  const seen = { steps: [] as RunStep[], provided: [] as string[], runners: [] as string[] };

  const newContext = (files: Files): string => {
    const context = mkdtempSync(join(directory, 'context-'));
    writeFiles(context, files);
    return context;
  };

  /**
   * Builds an image and returns its content together with the build output.
   * @param source the files of the build context, or the path of an existing context directory
   */
  const buildFrom = async (source: Files | string, options: Options = {}): Promise<BuildResult> => {
    const { signal = new AbortController().signal, onLine, onRun, users = ownUser, ...request } = options;
    const context = typeof source === 'string' ? source : newContext(source);
    let output = '';
    const report = (line: string): void => {
      output += `${line}\n`;
      onLine?.(line);
    };
    const run = async (step: RunStep) => {
      const upper = join(step.directory, 'upper');
      mkdirSync(upper);
      seen.steps.push(step);
      return { exitCode: (await onRun?.(step, upper)) ?? 0, upper };
    };
    const { id, names } = await build(
      { context, tags: ['built'], ...request },
      {
        library,
        provideImage: async (name, { pull }) => void seen.provided.push(pull ? `${name} (pull)` : name),
        async openRunner() {
          seen.runners.push('opened');
          return { users, run, close: async () => void seen.runners.push('closed') };
        },
        report,
        clock,
        signal,
      },
    );
    const { blobPath } = library.store;
    const manifest = library.find(id)?.stored.manifest;
    const document = JSON.parse(readFileSync(blobPath(id), 'utf8')) as BuildResult['document'];
    const layers = manifest?.layers.map(({ digest }) => blobPath(digest)) ?? [];
    return { id, names, output, document, layers, ...(await readImage(manifest, blobPath)) };
  };

  return { ...seen, directory, library, clock, add, list, newContext, build: buildFrom };
}

/**
 * Waits for a build to fail, and resolves to the error message without the location and text of the failed instruction.
 */
export async function explainFailure(building: Promise<unknown>, instruction: string): Promise<string> {
  const message = await building.then(() => 'no failure', String);
  const start = message.indexOf(`: ${instruction}: `);
  return start === -1 ? message : message.slice(start + instruction.length + 4);
}

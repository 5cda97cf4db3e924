/** Test fixtures for image builds: a base image, build contexts, and a builder that runs in the test process. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import { openBuildSandbox } from '@flotilla/local-cluster/build-sandbox';
import { removeTree } from '@flotilla/linux';
import { openImageLibrary } from '@flotilla/oci';
import { type BuildRequest, build } from '@flotilla/oci/build';
import { type Files, writeFiles } from '@flotilla/oci/test/support/build-files';
import {
  type ImageContent,
  type LayerEntry,
  busyboxEntries,
  readImage,
  packTar,
  writeImageArchive,
} from '@flotilla/oci/test/support/image-bench';
import type { Teardown } from '../../support/cluster.ts';

const programs = 'chmod chown dd env grep head hostname ip ln mkdir mount mv nc nslookup rm test timeout unshare wget';

/** Returns the layer entries of a minimal base image: BusyBox, the user `web`, and `/lib` as a symlink. */
export function baseEntries(): readonly LayerEntry[] {
  return [
    ...busyboxEntries(),
    ...programs.split(' ').map((name): LayerEntry => ({ name: `bin/${name}`, type: 'symlink', linkname: 'busybox' })),
    ...['etc/', 'run/', 'usr/', 'usr/lib/', 'var/', 'var/old/', 'home/'].map((name) => ({ name })),
    { name: 'tmp/', mode: 0o1777 },
    { name: 'home/web/', uid: 101, gid: 102, mode: 0o750 },
    { name: 'lib', type: 'symlink', linkname: 'usr/lib', mode: 0o777 },
    { name: 'var/run', type: 'symlink', linkname: '/run', mode: 0o777 },
    { name: 'var/old/a', text: 'a' },
    { name: 'var/old/b', text: 'b' },
    { name: 'etc/passwd', text: 'root:x:0:0::/root:/bin/sh\nweb:x:101:102::/home/web:/bin/sh\n' },
    { name: 'etc/group', text: 'root:x:0:\nweb:x:102:\nstaff:x:50:web\n' },
  ];
}

/** Writes an image archive that contains the image `base`. */
export async function writeBaseArchive(file: string): Promise<void> {
  await writeImageArchive(file, [{ name: 'base', layers: [await packTar(baseEntries())] }]);
}

export interface BuildResult extends ImageContent {
  readonly id: string;
  readonly output: string;
}

/** Opens a builder with a temporary image store, into which the image `base` is already loaded. */
export async function openBuilder(t: Teardown, prefix = 'flotilla, build-') {
  const directory = mkdtempSync(join(tmpdir(), prefix));
  const library = openImageLibrary({ directory: join(directory, 'images'), clock: systemClock });
  t.teardown(async () => {
    await library.close();
    await removeTree(directory);
  });
  await writeBaseArchive(join(directory, 'base.tar'));
  await library.load(join(directory, 'base.tar'));

  const newContext = (files: Files): string => {
    const context = mkdtempSync(join(directory, 'context-'));
    writeFiles(context, files);
    return context;
  };

  type Options = Partial<BuildRequest> & { readonly signal?: AbortSignal; readonly onLine?: (line: string) => void };

  /**
   * Builds an image, and returns its id, its content and the build output.
   * @param source the files of the build context, or the directory that contains them
   */
  const buildFrom = async (source: Files | string, options: Options = {}): Promise<BuildResult> => {
    const { signal = new AbortController().signal, onLine, ...request } = options;
    const context = typeof source === 'string' ? source : newContext(source);
    let output = '';
    const report = (line: string): void => {
      output += `${line}\n`;
      onLine?.(line);
    };
    const clock = systemClock;
    const { id } = await build(
      { context, tags: ['built'], ...request },
      {
        library,
        async provideImage(name) {
          if (!library.find(name)) await library.pull(name, { signal });
        },
        openRunner: () => openBuildSandbox({ clock, report }),
        report,
        clock,
        signal,
      },
    ).catch((error: unknown) => {
      throw Object.assign(error as Error, { output });
    });
    return { id, output, ...(await readImage(library.find(id)?.stored.manifest, library.store.blobPath)) };
  };

  return { directory, library, newContext, build: buildFrom };
}

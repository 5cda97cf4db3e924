/** Writes the files of a build context for the tests of the image builder. */
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Maps each file path to the file's content, to a symlink target, or to content with a file mode. */
export type Files = Readonly<
  Record<string, string | Buffer | { readonly link: string } | { readonly text: string; readonly mode: number }>
>;

export function writeFiles(directory: string, files: Files): void {
  for (const [name, file] of Object.entries(files)) {
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true, mode: 0o755 });
    if (typeof file === 'string' || Buffer.isBuffer(file)) writeFileSync(path, file);
    else if ('link' in file) symlinkSync(file.link, path);
    else {
      writeFileSync(path, file.text);
      chmodSync(path, file.mode);
    }
  }
}

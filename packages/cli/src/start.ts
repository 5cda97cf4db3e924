/** The launcher of `flotilla`. It runs the command from the bundle. */
import { fileURLToPath } from 'node:url';
import { lendImport } from '@flotilla/base/import-module';
import { runBundled } from '@flotilla/base/program';

const [use = 'flotilla'] = /^[a-z][a-z-]*$/.exec(process.argv[2] ?? '') ?? [];

lendImport((url) => import(url));
runBundled(fileURLToPath(new URL('./programs.chunks', import.meta.url)), { program: 'flotilla', use });

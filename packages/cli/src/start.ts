/**
 * The launcher of `flotilla`. It runs another script of the bundle, using V8's code cache. Each daemon has its own
 * small script, and `program.cjs` contains all commands.
 */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { lendImport } from '@flotilla/base/import-module';
import { runScript } from '@flotilla/base/program';

const [word = 'flotilla'] = /^[a-z][a-z-]*$/.exec(process.argv[2] ?? '') ?? [];
const hasSubcommand = /^[a-z]/.test(process.argv[3] ?? '');
const beside = (name: string): string => fileURLToPath(new URL(name, import.meta.url));
const own = beside(`./${word}-process.cjs`);

lendImport((url) => import(url));
runScript(!hasSubcommand && existsSync(own) ? own : beside('./program.cjs'), word);

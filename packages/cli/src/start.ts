/**
 * The entry point of `flotilla`. It runs a script that lies beside this one, with the code that V8 compiled for that
 * script earlier. The components of which a cluster has many have small scripts of their own; `program.cjs` has all
 * commands.
 */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { lendImport } from '@flotilla/base/import-module';
import { runScript } from './kept-code.ts';

const [word = 'flotilla'] = /^[a-z][a-z-]*$/.exec(process.argv[2] ?? '') ?? [];
const beside = (name: string): string => fileURLToPath(new URL(name, import.meta.url));
const own = beside(`./${word}-process.cjs`);

lendImport((url) => import(url));
runScript(existsSync(own) ? own : beside('./program.cjs'), word);

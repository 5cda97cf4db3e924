/** The program `flotilla store`: one member, or a subcommand that works on a stopped member's files. */
import { daemonMain, wantsHelp } from '@flotilla/base/daemon';
import type { Main } from '@flotilla/base/program';
import { store } from './daemon/daemon.ts';

export const daemon = store;

export const main: Main = async (argv, summary) => {
  const [name, ...rest] = argv;
  if (name !== 'restore' && name !== 'recover' && name !== 'snapshot' && name !== 'convert') {
    const code = await daemonMain('store', daemon)(argv, summary);
    if (wantsHelp(argv)) process.stdout.write('\nSubcommands: restore, recover, convert, snapshot status\n');
    return code;
  }
  const subcommands = await import('./daemon/subcommands.ts');
  process.stdout.write(`${wantsHelp(rest) ? subcommands.describeSubcommand(name) : await subcommands[name](rest)}\n`);
  return 0;
};

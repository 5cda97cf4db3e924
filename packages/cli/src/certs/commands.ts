/** Defines the `flotilla certs` command and its flags. */
import { systemClock } from '@flotilla/base';
import type { Command } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import { certsHelp, runCerts } from './certs.ts';

export function defineCerts(command: Command, { screen }: ProgramContext): void {
  interface CertsFlags {
    readonly dir: string;
    readonly client?: readonly string[];
    readonly days: string;
    readonly force?: boolean;
  }
  const gather = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];
  command
    .arguments('[members...]')
    .option('--dir <directory>', 'output directory', 'certs')
    .option('--client <name>', 'generate a certificate for this client; may be repeated', gather)
    .option('--days <days>', 'number of days for which the certificates are valid', '365')
    .option('--force', 'replace existing certificates; the CA is kept')
    .addHelpText('after', () => certsHelp)
    .action(async (members: string[], { dir: directory, client: clients = [], days, force = false }: CertsFlags) => {
      screen.write(`${await runCerts({ members, directory, clients, days, force, nowMs: systemClock.wallMs() })}\n`);
    });
}

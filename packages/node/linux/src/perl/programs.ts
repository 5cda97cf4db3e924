/**
 * Assembles the Perl programs that make the system calls which Node lacks. This folder has all of Flotilla's Perl, except
 * for the wrapper of child processes in `base`. See docs/internals/decisions/containers-start-through-perl.md.
 */
import { readScript } from '@flotilla/base/child-process';
import { declareConstants } from './constants.ts';

const scripts = {
  'address-spaces': readScript(new URL('./address-spaces.pl', import.meta.url)),
  connections: readScript(new URL('./connections.pl', import.meta.url)),
  'descriptor-tables': readScript(new URL('./descriptor-tables.pl', import.meta.url)),
  'file-capabilities': readScript(new URL('./file-capabilities.pl', import.meta.url)),
  freeze: readScript(new URL('./freeze.pl', import.meta.url)),
  'map-ids': readScript(new URL('./map-ids.pl', import.meta.url)),
  owners: readScript(new URL('./owners.pl', import.meta.url)),
  pause: readScript(new URL('./pause.pl', import.meta.url)),
  stage: readScript(new URL('./stage.pl', import.meta.url)),
  sysctls: readScript(new URL('./sysctls.pl', import.meta.url)),
  'table-changes': readScript(new URL('./table-changes.pl', import.meta.url)),
  'transparent-sockets': readScript(new URL('./transparent-sockets.pl', import.meta.url)),
  'virtual-address': readScript(new URL('./virtual-address.pl', import.meta.url)),
  'init-mounts': readScript(new URL('./init-mounts.pl', import.meta.url)),
  'init-fill': readScript(new URL('./init-fill.pl', import.meta.url)),
  'init-terminal': readScript(new URL('./init-terminal.pl', import.meta.url)),
  'init-users': readScript(new URL('./init-users.pl', import.meta.url)),
  'init-process': readScript(new URL('./init-process.pl', import.meta.url)),
  // The next two use a variable of `init-process`, so they must follow that script. Their subroutines are still available,
  // because Perl compiles them all before it runs the first step.
  'init-docker': readScript(new URL('./init-docker.pl', import.meta.url)),
  'init-emulation': readScript(new URL('./init-emulation.pl', import.meta.url)),
};

/** Each script is a whole program, except that the other `init-…` scripts add steps to `init-process`. */
export type PerlScript = keyof typeof scripts;

/** Returns the text for `perl -e` that consists of the scripts, named in any order, and the constants that they use. */
export function perlProgram(...names: readonly PerlScript[]): string {
  const text = Object.entries(scripts)
    .flatMap(([name, script]) => (names.includes(name as PerlScript) ? script : []))
    .join('');
  return declareConstants(text) + text;
}

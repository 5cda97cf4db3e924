/** Explains the two places where an embedded store can't run, before a missing file or a listener fails obscurely. */
import { existsSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';

export const memberThreadUrl = new URL('./member-thread.js', import.meta.url);

/** @throws OperatingError `UNSUPPORTED_HOST` */
export function checkHost(): void {
  if (!existsSync(memberThreadUrl)) {
    const remedy = 'mark the package as external (for esbuild, --external:flotilla or --external:flotilla-store)';
    refuse(`can't be bundled, because it loads files of its package: ${remedy}`);
  }
  if (process.versions['bun'] !== undefined) {
    refuse("does not run on Bun, whose servers can't take over a listening socket: run this program with Node");
  }
}

function refuse(reason: string): never {
  throw new OperatingError('UNSUPPORTED_HOST', `an embedded store ${reason}`);
}

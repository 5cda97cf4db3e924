import { fileURLToPath } from 'node:url';

const inPackages = (path: string): string => fileURLToPath(new URL(`../../../../${path}`, import.meta.url));

/** The arguments with which Node runs a store member. The bundle starts five times as fast, if the run has built it. */
export const storeProgram: readonly string[] = process.env['TEST_HAS_BUNDLE']
  ? [inPackages('cli/bin/flotilla.js'), 'store']
  : [inPackages('state-store/store-server/dist/bin.js')];

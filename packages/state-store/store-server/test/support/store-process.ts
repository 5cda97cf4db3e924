/**
 * A small program that runs one store member as a process. Tests can make it use small log segments, or keep a copy of
 * all synced writes in order to simulate a power loss. The real command is `flotilla store` in the cli package.
 */
import { createLogger, errorMessageOf } from '@flotilla/base';
import { type Store, startStore } from '@flotilla/store-server';
import { mirroredFiles } from './mirrored-files.ts';
import { parseStoreSettings } from './parse-settings.ts';

const mirror = process.env['STORE_MIRROR'];
const segmentBytes = Number(process.env['STORE_SEGMENT_BYTES'] ?? 0);
const syncs = process.env['STORE_MIRROR_SYNCS'] !== 'no';

async function main(): Promise<void> {
  const settings = parseStoreSettings({ argv: process.argv.slice(2), env: {} });
  const logger = createLogger({ component: 'store', level: 'info' });
  const files = mirror === undefined ? {} : { files: mirroredFiles({ from: settings.dataDir, to: mirror, syncs }) };
  const size = segmentBytes > 0 ? { segmentBytes } : {};
  const store: Store = await startStore({ settings, logger, ...files, ...size });
  process.once('SIGTERM', () => void store.close());
  await store.stopped;
}

// Exit when the parent process is gone, so that no member outlives its test.
process.once('disconnect', () => process.exit(1));
process.channel?.unref();

main().catch((error: unknown) => {
  process.stderr.write(`${errorMessageOf(error)}\n`);
  process.exitCode = 1;
});

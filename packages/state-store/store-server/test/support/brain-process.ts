/**
 * A small program that runs one store member as a process. Tests can make it use small log segments, or keep a copy of
 * all synced writes in order to simulate a power loss. The real command is `flotilla brain` in the cli package.
 */
import { createLogger, errorMessageOf } from '@flotilla/base';
import { type Brain, startBrain } from '@flotilla/store-server';
import { mirroredFiles } from './mirrored-files.ts';
import { parseBrainSettings } from './parse-settings.ts';

const mirror = process.env['BRAIN_MIRROR'];
const segmentBytes = Number(process.env['BRAIN_SEGMENT_BYTES'] ?? 0);
const syncs = process.env['BRAIN_MIRROR_SYNCS'] !== 'no';

async function main(): Promise<void> {
  const settings = parseBrainSettings({ argv: process.argv.slice(2), env: {} });
  const logger = createLogger({ component: 'brain', level: 'info' });
  const files = mirror === undefined ? {} : { files: mirroredFiles({ from: settings.dataDir, to: mirror, syncs }) };
  const size = segmentBytes > 0 ? { segmentBytes } : {};
  const brain: Brain = await startBrain({ settings, logger, ...files, ...size });
  process.once('SIGTERM', () => void brain.close());
  await brain.stopped;
}

// Exit when the parent process is gone, so that no member outlives its test.
process.once('disconnect', () => process.exit(1));
process.channel?.unref();

main().catch((error: unknown) => {
  process.stderr.write(`${errorMessageOf(error)}\n`);
  process.exitCode = 1;
});

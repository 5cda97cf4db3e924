/**
 * A preload module for a store member that makes `fdatasync` succeed without doing anything, in all of its threads.
 * Tests use it to prove that their durability checks can fail.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import threads, { type WorkerOptions } from 'node:worker_threads';

fs.fdatasyncSync = () => undefined;
fs.fdatasync = ((_fd, done) => process.nextTick(done, null)) as typeof fs.fdatasync;
const handle = await fs.promises.open('/dev/null');
(Object.getPrototypeOf(handle) as fs.promises.FileHandle).datasync = () => Promise.resolve();
await handle.close();
threads.Worker = class extends threads.Worker {
  constructor(file: string | URL, options: WorkerOptions = {}) {
    super(file, { ...options, execArgv: [`--import=${import.meta.url}`] });
  }
};
syncBuiltinESMExports();

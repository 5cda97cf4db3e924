/**
 * A child process for the supervisor's tests. Its first argument selects its behavior. `ready` reports that it is ready
 * and runs until it is stopped. `fail` reports an error and exits. `stubborn` becomes ready and ignores SIGTERM. A
 * ready child exits with code 3 on SIGUSR2, which simulates a crash.
 */
const behaviour = process.argv[2];
const keepRunning = setInterval(() => undefined, 1000);

if (behaviour === 'fail') {
  process.send?.({ type: 'failed', message: 'port 7 is in use' }, undefined, {}, () => process.exit(1));
} else {
  if (behaviour === 'stubborn') process.on('SIGTERM', () => undefined);
  else process.on('SIGTERM', () => process.exit(0));
  process.on('SIGUSR2', () => process.exit(3));
  process.once('disconnect', () => {
    clearInterval(keepRunning);
    process.exit(0);
  });
  process.stdout.write('started\n');
  process.send?.({ type: 'ready' });
}

// A script that applies a pod's fsGroup to all files of a volume. Arguments: the group, the volume's path, the mode
// bits to add, and "always" or "unless-given".
//
// Another pod that shares the volume can replace any file with a symlink at any moment, and chmod(1) would follow it.
// So each file is opened once and then accessed through its descriptor. Systems other than Linux skip that, because
// they have only the process runtime, whose pods are trusted.
const fs = require('node:fs');

const [group, volume, bits, policy] = process.argv.slice(1);
const O_PATH = 0o10_000_000;

function withPinned(path, use) {
  if (process.platform !== 'linux') return use(path, fs.lstatSync(path));
  const fd = fs.openSync(path, O_PATH | fs.constants.O_NOFOLLOW);
  try {
    use(`/proc/self/fd/${fd}`, fs.fstatSync(fd));
  } finally {
    fs.closeSync(fd);
  }
}

function give(path) {
  withPinned(path, (pinned, stats) => {
    if (stats.isSymbolicLink()) return fs.lchownSync(path, -1, Number(group));
    fs.chownSync(pinned, -1, Number(group));
    fs.chmodSync(pinned, (stats.mode & 0o7777) | Number(bits) | (stats.isDirectory() ? 0o2110 : 0));
    if (!stats.isDirectory()) return;
    for (const name of fs.readdirSync(pinned, 'buffer')) {
      try {
        give(Buffer.concat([Buffer.from(pinned), Buffer.from('/'), name]));
      } catch (error) {
        if (error.code !== 'ENOENT') throw error;
      }
    }
  });
}

try {
  const { gid, mode } = fs.lstatSync(volume);
  if (policy === 'always' || gid !== Number(group) || (mode & 0o2770) !== 0o2770) give(volume);
} catch (error) {
  process.stderr.write(`failed to apply fsGroup: ${error.message}`);
  process.exitCode = 1;
}

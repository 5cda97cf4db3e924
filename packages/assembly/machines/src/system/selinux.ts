/** Finds out whether SELinux lets systemd run this installation. It forbids, for example, a Node below a home directory. */
import { existsSync, readFileSync } from 'node:fs';
import { shellWord } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';
import { packageFiles } from '@flotilla/cluster';
import { toolEnvironment } from '@flotilla/linux';

const modeFile = '/sys/fs/selinux/enforce';

/** Runs the command once as a transient unit if SELinux is enforcing. */
export function seLinuxProblems(): readonly string[] {
  if (!existsSync(modeFile) || !readFileSync(modeFile, 'utf8').startsWith('1')) return [];
  const unit = ['systemd-run', '--quiet', '--collect', '--property=Type=oneshot'];
  const { code } = runProgramSync([...unit, process.execPath, packageFiles.command, '--version'], {
    env: toolEnvironment(),
  });
  if (code === 0) return [];
  return [
    `SELinux is enforcing, and systemd can't run ${process.execPath}: install Node and Flotilla below /usr/local, or run \`chcon -t bin_t ${shellWord(process.execPath)}\``,
  ];
}

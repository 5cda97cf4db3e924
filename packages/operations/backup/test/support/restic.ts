/**
 * Provides a fake restic for fast tests, because the real one spends half a second on key derivation in every call. The
 * long tests use the real restic.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createDirectory } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';
import type { RepositoryAccess } from '../../dist/repository/access.js';

/**
 * The shell script that fakes restic. Snapshots are numbered: the third has the ID `0000000300000003`, and its time is
 * 3 seconds after noon. If the repository contains a file `fail-COMMAND`, that command fails. The script prefers
 * the shell's built-ins, because the tests call it hundreds of times.
 */
const script = `r=$RESTIC_REPOSITORY
if [ "$1" = init ]; then mkdir -p "$r/data"; echo 0 > "$r/count"; echo "{\\"id\\":\\"repository-$$\\"}" > "$r/config"; exit; fi
[ -f "$r/config" ] || { echo "Fatal: unable to open config file: no such file or directory" >&2; exit 1; }
[ -f "$r/fail-$1" ] && { cat "$r/fail-$1" >&2; exit 1; }
case "$*" in
'cat config'*) exec cat "$r/config" ;;
'check --quiet --read-data-subset='*) ;;
'list locks --no-lock --no-cache') ;;
'snapshots --json --no-lock --tag flotilla --no-cache')
  separator=; printf '['
  for file in "$r"/data/*.json; do [ -f "$file" ] && read -r line < "$file" && printf '%s' "$separator$line"; separator=,; done
  echo ']' ;;
'backup --json --quiet --stdin --stdin-filename '*' --host '*' --tag '*)
  read -r count < "$r/count"; count=$((count + 1)); echo $count 1<> "$r/count" # A signal must not leave it empty.
  id=$((100000000 + count)); id=\${id#1}\${id#1}; size=$(tee "$r/data/$id-$6" | wc -c)
  tags=; rest=\${10},
  while [ -n "$rest" ]; do tags=$tags\\"\${rest%%,*}\\",; rest=\${rest#*,}; done
  printf '{"id":"%s","time":"2026-06-01T12:%02d:%02d.5Z","hostname":"%s","tags":[%s]}\\n' $id $((count / 60)) $((count % 60)) $8 \\
    "\${tags%,}" > "$r/data/$id.json"
  echo "{\\"message_type\\":\\"summary\\",\\"total_bytes_processed\\":$size,\\"data_added\\":$((size / 3))}" ;;
'dump --no-lock --quiet '*) exec cat "$r/data/$4-\${5#/}" ;;
'forget --prune --quiet '*) shift 3; for id; do rm -f "$r/data/$id"*; done ;;
*) echo "unknown command: $*" >&2; exit 1 ;;
esac`;

export interface ResticStandIn {
  readonly env: { readonly PATH: string };
  /** The location and password of the fake repository, whose directory does not exist yet. */
  readonly access: RepositoryAccess;
}

export function installRestic(t: Test, body = script): ResticStandIn {
  const directory = createDirectory(t);
  writeFileSync(join(directory, 'restic'), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
  return {
    env: { PATH: directory },
    access: { location: join(directory, 'repository'), password: 'hunter22', env: {} },
  };
}

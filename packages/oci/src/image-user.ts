/** The users and groups of an image, from its own `/etc/passwd` and `/etc/group`. */
import { posix } from 'node:path';
import { OperatingError } from '@flotilla/base';

/** Path of a passwd or group file, without the leading slash → its content, or its symlink target. */
export type Accounts = ReadonlyMap<string, { readonly text: string } | { readonly link: string }>;

export interface ContainerUser {
  readonly uid: number;
  readonly gid: number;
  /** Supplementary groups. */
  readonly groups: readonly number[];
  readonly home: string;
}

export interface WantedUser {
  /** The image's USER: `nginx`, `101`, `nginx:www`, or empty for root. */
  readonly image: string;
  /** The user that the pod asks for. It overrides the image's user. */
  readonly uid: number | undefined;
  readonly gid: number | undefined;
}

interface Account {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  readonly home: string;
}

/** @throws OperatingError `INVALID_CONTAINER` for a name that the image does not have */
export function resolveUser({ image, uid: wantedUid, gid: wantedGid }: WantedUser, accounts: Accounts): ContainerUser {
  const [userText = '', groupText = ''] = wantedUid === undefined ? image.split(':') : [String(wantedUid)];
  const users = rowsOf(accounts, 'etc/passwd').map(accountOf);
  const groups = rowsOf(accounts, 'etc/group').map(([name = '', , gid = '', members = '']) => ({
    name,
    gid: Number(gid),
    members: members.split(','),
  }));
  const user = users.find(({ name, uid }) =>
    isNumber(userText) ? uid === Number(userText) : name === (userText || 'root'),
  );
  if (!user && userText !== '' && !isNumber(userText)) throw unknown('user', userText, 'etc/passwd');
  const group = groups.find(({ name }) => name === groupText);
  if (!group && groupText !== '' && !isNumber(groupText)) throw unknown('group', groupText, 'etc/group');
  const gidOfImage = group?.gid ?? (groupText === '' ? (user?.gid ?? 0) : Number(groupText));
  const uid = user?.uid ?? Number(userText);
  return {
    uid,
    gid: wantedGid ?? gidOfImage,
    groups: user ? groups.filter(({ members }) => members.includes(user.name)).map(({ gid }) => gid) : [],
    home: user?.home || (uid === 0 ? '/root' : '/'),
  };
}

function accountOf([name = '', , uid = '', gid = '', , home = '']: readonly string[]): Account {
  return { name, uid: Number(uid), gid: Number(gid), home };
}

function rowsOf(accounts: Accounts, path: string): readonly (readonly string[])[] {
  const rows = textOf(accounts, path).split('\n');
  return rows.filter((row) => row.includes(':')).map((row) => row.trim().split(':'));
}

/** These files may be symlinks to each other, as in images built by Nix. */
function textOf(accounts: Accounts, path: string): string {
  let at = path;
  for (let step = 0; step < 8; step += 1) {
    const file = accounts.get(at);
    if (!file) return '';
    if ('text' in file) return file.text;
    at = posix.resolve('/', posix.dirname(at), file.link).slice(1);
  }
  return '';
}

function isNumber(text: string): boolean {
  return /^\d+$/.test(text);
}

function unknown(kind: string, name: string, file: string): OperatingError {
  return new OperatingError(
    'INVALID_CONTAINER',
    `the image runs as ${kind} "${name}", which its /${file} does not have`,
  );
}

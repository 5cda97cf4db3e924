/** The flags of front proxies. */
import type { OptionTable, OptionValues } from '@flotilla/base';
import type { FlagFiles } from '../../config/files.ts';
import type { FrontProxySettings } from './front-proxies.ts';

const headers = { kind: 'list', default: [], placeholder: 'NAME,…' } as const;

export const frontProxyOptionTable = {
  'requestheader-client-ca-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Authorities of front proxies, which name the user of a request in its headers; there are none unless given',
  },
  'requestheader-allowed-names': {
    ...headers,
    help: 'Common names of the certificates of front proxies; any unless given',
  },
  'requestheader-username-headers': { ...headers, help: 'Headers with the name of the user, such as X-Remote-User' },
  'requestheader-uid-headers': { ...headers, help: 'Headers with the UID of the user, such as X-Remote-Uid' },
  'requestheader-group-headers': { ...headers, help: 'Headers with the groups of the user, such as X-Remote-Group' },
  'requestheader-extra-headers-prefix': {
    ...headers,
    help: 'Beginnings of headers with more about the user, such as X-Remote-Extra-',
  },
} as const satisfies OptionTable;

/** Undefined: there are no front proxies. */
export async function frontProxySettings(
  flags: OptionValues<typeof frontProxyOptionTable>,
  files: FlagFiles,
): Promise<FrontProxySettings | undefined> {
  const names = (flag: Exclude<keyof typeof frontProxyOptionTable, 'requestheader-client-ca-file'>): string[] => {
    const list = [...flags[flag]];
    if (list.includes('')) files.problems.push(`empty value in ${JSON.stringify(flag)}`);
    return list;
  };
  const inLowerCase = (list: readonly string[]): readonly string[] => list.map((name) => name.toLowerCase());
  const settings = {
    allowedNames: names('requestheader-allowed-names'),
    usernameHeaders: inLowerCase(names('requestheader-username-headers')),
    uidHeaders: inLowerCase(names('requestheader-uid-headers')),
    groupHeaders: inLowerCase(names('requestheader-group-headers')),
    extraHeaderPrefixes: inLowerCase(names('requestheader-extra-headers-prefix')),
  };
  const ca = await files.read('requestheader-client-ca-file', flags['requestheader-client-ca-file']);
  return ca === undefined ? undefined : { ca, ...settings };
}

/**
 * Describes the shell environment of a developer who has changed every default: umask, resource limits and variables.
 * `flotilla up` must start the same cluster from this environment as from a clean one.
 */

export const hostileUmask = '077';

/**
 * Unusually low resource limits, as `prlimit` flags. `flotilla up` raises the soft limits, but has to work within the
 * hard limit on open files.
 */
export const hostileLimits = ['--nofile=64:1024', '--fsize=200000000:', '--cpu=60:', '--stack=2000000:', '--core=0'];

export const hostileVariables = {
  NODE_TLS_REJECT_UNAUTHORIZED: '0',
  UV_THREADPOOL_SIZE: '1',
  HTTP_PROXY: 'http://127.0.0.1:9',
  HTTPS_PROXY: 'http://127.0.0.1:9',
  ALL_PROXY: 'socks5://127.0.0.1:9',
  grpc_proxy: 'http://127.0.0.1:9',
  LC_ALL: 'tr_TR.ISO-8859-9',
  TZ: 'Pacific/Chatham',
  TMPDIR: '/nonexistent',
  XDG_DATA_HOME: '',
  ETCD_LISTEN_CLIENT_URLS: 'http://192.0.2.1:1',
  PERL5OPT: '-MNonexistent',
  TAR_OPTIONS: '--nonexistent',
  POSIXLY_CORRECT: '1',
};

/** Data that the page reads again and again, for as long as a component shows it. */
import { useEffect, useState } from 'preact/hooks';
import { Rejection, sentenceOf } from './request.ts';

export interface Reading<T> {
  /** The newest value; undefined before the first one. It stays while the server can't be reached. */
  readonly value: T | undefined;
  /** Why the value is missing or old. */
  readonly problem: string | undefined;
}

/** Reads `path` and calls `show` once or many times. It is called again a second after it has ended. */
export type Reader<T> = (path: string, show: (value: T) => void, signal: AbortSignal) => Promise<void>;

const pauseMs = 1_000;
/** Rights change seldom, and each rejection is a line of the audit log. */
const forbiddenPauseMs = 30_000;

export function useRepeated<T>(path: string, read: Reader<T>): Reading<T> {
  const [shown, setShown] = useState<Reading<T> & { readonly path: string }>();
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let timer = 0;
    let newest: T | undefined;
    const show = (value: T | undefined, problem?: string): void => {
      newest = value;
      if (!signal.aborted) setShown({ path, value, problem });
    };
    const again = (ms: number): void => {
      if (!signal.aborted) timer = window.setTimeout(() => void turn(), ms);
    };
    const turn = async (): Promise<void> => {
      try {
        await read(path, show, signal);
        again(pauseMs);
      } catch (error) {
        show(newest, sentenceOf(error));
        again(error instanceof Rejection && error.code === 403 ? forbiddenPauseMs : pauseMs);
      }
    };
    void turn();
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, [path, read]);
  return shown?.path === path ? shown : { value: undefined, problem: undefined };
}

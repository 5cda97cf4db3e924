/** Turns the flags of image garbage collection into limits. */
import { OperatingError, durationMs, type OptionValues } from '@flotilla/base';
import type { kubeletOptions } from '../options.ts';
import type { ImageGcLimits } from './image-gc.ts';

type GcFlags = Pick<
  OptionValues<typeof kubeletOptions>,
  'image-gc-high-threshold' | 'image-gc-low-threshold' | 'minimum-image-ttl-duration' | 'maximum-image-ttl-duration'
>;

/** @throws OperatingError `INVALID_OPTIONS` */
export function imageGcLimits(flags: GcFlags): ImageGcLimits {
  const [high, low] = [flags['image-gc-high-threshold'], flags['image-gc-low-threshold']];
  const minimumMs = durationMs(flags['minimum-image-ttl-duration']) ?? 0;
  const maximumMs = durationMs(flags['maximum-image-ttl-duration']) ?? 0;
  const problems = [
    ...(low >= high ? [`--image-gc-low-threshold: ${low} is not less than the high threshold, ${high}`] : []),
    ...(maximumMs !== 0 && maximumMs <= minimumMs ? ['--maximum-image-ttl-duration is not more than the minimum'] : []),
  ];
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return {
    imageGCHighThresholdPercent: high,
    imageGCLowThresholdPercent: low,
    imageMinimumGCAgeMs: minimumMs,
    imageMaximumGCAgeMs: maximumMs,
  };
}

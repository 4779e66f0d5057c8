// Stands in for an OpenTelemetry SDK in the examples, and records the spans that have ended.
import { INVALID_SPAN_CONTEXT, type Span, type SpanOptions, trace } from "@opentelemetry/api";

const ended: string[] = [];

function startSpan(name: string, { attributes }: SpanOptions = {}): Span {
  const span = trace.wrapSpanContext(INVALID_SPAN_CONTEXT);
  span.end = () => void ended.push(`${name} of ${String(attributes?.["db.system.name"])}`);
  return span;
}

trace.setGlobalTracerProvider({
  getTracer: () => ({
    startSpan,
    startActiveSpan: () => {
      throw new Error("the examples do not need this");
    },
  }),
});

/** @throws Error if no such span has ended */
export function expectSpan(name: string): void {
  if (!ended.includes(`${name} of holdfast`)) throw new Error(`there is no span ${name}, only ${ended.join(", ")}`);
}

// Exact addition of decimal fractions for INCRBYFLOAT: 0.1 + 0.2 is 0.3.
import { RedisError } from "./resp.ts";

/** 12.34 is stored as 1234n with 2 decimal places. */
interface Decimal {
  readonly digits: bigint;
  readonly places: number;
}

const DIGITS_MAX = 400;
const EXPONENT_MAX = 308;
/** Redis also shows up to 17 decimal places. */
const PLACES_MAX = 17;

const NOT_A_FLOAT = "ERR value is not a valid float";

/** @param error The reply if `left` is not a number. @throws RedisError */
export function addDecimals(left: string, right: string, error = NOT_A_FLOAT): string {
  const [b, a] = [parse(right, NOT_A_FLOAT), parse(left, error)];
  if (a === undefined || b === undefined) throw new RedisError("ERR increment would produce NaN or Infinity");
  const places = Math.max(a.places, b.places);
  return format({ digits: scaled(a, places) + scaled(b, places), places });
}

/** Returns the text. @throws RedisError unless it is a finite number */
export function checkDecimal(text: string): string {
  if (parse(text, NOT_A_FLOAT) === undefined) throw new RedisError("ERR value is NaN or Infinity");
  return text;
}

/** Undefined for an infinity. */
function parse(text: string, error: string): Decimal | undefined {
  if (/^[+-]?inf(?:inity)?$/i.test(text)) return undefined;
  const match = /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d{1,4}))?$/i.exec(text);
  const [, sign = "", whole = "", fraction = "", exponent = "0"] = match ?? [];
  const digits = whole + fraction;
  if (digits === "" || digits.length > DIGITS_MAX || Math.abs(Number(exponent)) > EXPONENT_MAX)
    throw new RedisError(error);
  const places = fraction.length - Number(exponent);
  const value = BigInt(`${sign === "-" ? "-" : ""}${digits}`);
  return places >= 0 ? { digits: value, places } : { digits: value * 10n ** BigInt(-places), places: 0 };
}

function scaled({ digits, places }: Decimal, wanted: number): bigint {
  return digits * 10n ** BigInt(wanted - places);
}

function format({ digits, places }: Decimal): string {
  if (places > PLACES_MAX) return format({ digits: digits / 10n ** BigInt(places - PLACES_MAX), places: PLACES_MAX });
  const text = String(digits < 0n ? -digits : digits).padStart(places + 1, "0");
  const whole = text.slice(0, text.length - places);
  const fraction = text.slice(text.length - places).replace(/0+$/, "");
  return `${digits < 0n ? "-" : ""}${whole}${fraction === "" ? "" : `.${fraction}`}`;
}

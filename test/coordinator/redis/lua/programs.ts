// Generates random Lua scripts for differential.test.ts.
//
// A program is a few scripts that run in order on the same keys. The generator avoids what
// docs/reference/redis.md lists. A script that may fail does not write, because Redis would keep
// its writes.
import fc, { type Arbitrary } from "fast-check";

type Code = Arbitrary<string>;

const one = (...choices: readonly (string | Code)[]): Code =>
  fc.oneof(...choices.map((choice) => (typeof choice === "string" ? fc.constant(choice) : choice)));
const word = (words: string): Code => fc.constantFrom(...words.split(" "));
const list = (item: Code, maxLength: number, minLength = 0): Code =>
  fc.array(item, { minLength, maxLength }).map((items) => items.join(", "));

/** A template whose holes are filled with random code. */
function lua(texts: TemplateStringsArray, ...holes: readonly Code[]): Code {
  return fc.tuple(...holes).map((parts) => String.raw(texts, ...parts));
}

function quote(text: string): string {
  return `"${text.replace(/[^ !#-[\]-~]/g, (char) => `\\${String(char.charCodeAt(0)).padStart(3, "0")}`)}"`;
}

const small = fc.integer({ min: -3, max: 12 }).map(String);
const nearPowerOfTwo = lua`(${word("1 -1")} * 2^${word("7 8 15 16 24 31 32 33 40 52 53 54 62")} + ${small})`;
const timestamp = one(
  fc.integer({ min: 1.6e12, max: 1.9e12 }).map(String),
  fc.integer({ min: 1.6e15, max: 1.9e15 }).map(String),
);
/** Within the range of a 64-bit integer. */
const long = one(
  small,
  nearPowerOfTwo,
  timestamp,
  fc.bigInt({ min: -(2n ** 62n), max: 2n ** 62n }).map(String),
  fc.double({ min: -1e15, max: 1e15, noNaN: true }).map(String),
  word("0.1 0.5 -0.5 1e14 1e15 1e17 99999999999999.9 (1/3) 0xffffffffff"),
);
const number = one(long, long, fc.double({ noNaN: true, noDefaultInfinity: true }).map(String), word("(1/0) (-1/0)"));
/** C does not define the cast of a larger number to an integer. The port follows x86-64. */
const cast = process.arch === "x64" ? one(long, number, word("2^63 -2^63 2^64 (2^63+2^62) (0/0)")) : long;
const positive = lua`math.abs(${long})`;
const unsigned = process.arch === "x64" ? cast : positive;

const bytes = fc.uint8Array({ maxLength: 12 }).map((array) => Buffer.from(array).toString("latin1"));
const oneLine = fc.constantFrom(
  "",
  "x",
  "sold out",
  "LIMIT reached",
  "ERR no",
  "-MY code",
  "-x",
  "a\0b",
  "\xe6\x97\xa5",
);
const lines = fc.constantFrom("a\r\nb", "a\nb c", "OK\r\n", "\r\n+OK", "A \nb\r");
const message = one(oneLine, lines).map(quote);
const text = one(message, bytes.map(quote), word("ARGV[1] ARGV[2] KEYS[1] '12' '1700000000123' '%d' 'return'"));
const scalar = one(number, text, word("true false nil cjson.null"));
const anything = one(scalar, "{}", "type");

const digits = fc.oneof(
  fc.stringMatching(/^[ ]?[-+]?(0[xX])?[0-9a-fA-F]{0,18}[ ]?$/),
  fc.stringMatching(/^-?[01]{1,70}$/),
  fc.stringMatching(/^[0-9a-z]{1,14}$/),
  fc.stringMatching(/^-?[0-9]{1,22}(\.[0-9]{0,5})?(e-?[0-9]{1,3})?$/),
);

const flags = fc.stringMatching(/^[-+ #0]{0,3}([1-9][0-9]?)?(\.[0-9]{0,2})?$/);
const width = fc.stringMatching(/^-?([1-9][0-9]?)?(\.[0-9])?$/);
const formatted = fc.oneof(
  fc.tuple(lua`%${flags}${word("d i")}`, one(cast, "ARGV[1]")),
  fc.tuple(lua`%${flags}${word("u o x X")}`, unsigned),
  fc.tuple(lua`%${flags}${word("e E f g G")}`, number),
  fc.tuple(lua`%${width}s`, one(text, number)),
  fc.tuple(word("%q %%%s"), one(text, number)),
  fc.tuple(word("%c"), word("0 65 255 300")),
  fc.tuple(word("%d %x %s %y %ld %100d %------d"), word("nil {} 'x' true 2^40")),
);
const format = fc
  .array(formatted, { minLength: 1, maxLength: 3 })
  .map(
    (items) => `string.format("${items.map(([verb]) => verb).join("|")}", ${items.map(([, arg]) => arg).join(", ")})`,
  );

const field = fc.oneof(
  fc.tuple(word("b B h H i I l L T i3 I3 i5 I6 i7 i8 I8 I9 I16"), unsigned),
  fc.tuple(word("f d"), number),
  fc.tuple(word("s c c2"), text),
  fc.tuple(word("Bc0 I8c0"), word("2,'abc' 0,'' 9,'a' 2^40,'a'")),
  fc.tuple(word("> < ! !2 !4 x"), fc.constant("")),
  fc.tuple(word("i8 l z !3 i33"), word("1 'x' nil")),
);
const struct = fc.array(field, { minLength: 1, maxLength: 5 }).chain((fields) => {
  const layout = quote(fields.map(([option]) => option).join(""));
  const pack = `struct.pack(${[layout, ...fields.map(([, arg]) => arg).filter(Boolean)].join(", ")})`;
  return one(pack, `struct.unpack(${layout}, ${pack})`, `struct.size(${layout})`);
});

const { data, reply } = fc.letrec<{ data: string; reply: string }>((tie) => {
  const nested = (leaf: Code, ...tables: readonly Code[]): Code => fc.oneof({ maxDepth: 3 }, leaf, ...tables);
  const special = one(
    lua`{${word("ok err")} = ${one(message, small)}}`,
    lua`redis.${word("status_reply error_reply")}(${one(message, message, small, "")})`,
    lua`{double = ${word("1.5 -3 1e15 (1/0) 'x'")}}`,
    lua`{big_number = ${message}}`,
    lua`{verbatim_string = {format = 'txt', string = ${text}}}`,
    lua`{set = {[${text}] = true}}`,
    "setmetatable({1}, {__index = function() return 'x' end})",
  );
  return {
    data: nested(scalar, lua`{${list(tie("data"), 4)}}`, lua`{id = ${tie("data")}, attempts = ${tie("data")}}`),
    reply: nested(
      one(cast, text, special, word("true false nil cjson.null type")),
      lua`{${list(tie("reply"), 4)}}`,
      lua`{map = {name = ${tie("reply")}}}`,
    ),
  };
});

const computation = one(
  lua`tostring(${number}), ${number} .. ""`,
  lua`${long} ${word("+ - * < ==")} ${long}, ${long} ${word("/ %")} ${word("7 1000 0x1000 -3 0.25")}`,
  format,
  format,
  lua`tonumber(${digits.map(quote)}, ${word("nil 10 2 8 16 16 36 37")})`,
  lua`tonumber(${anything}, ${word("nil 16 '16' {}")})`,
  lua`${digits.filter((each) => !/0x ?$/i.test(each)).map(quote)} + 0`,
  lua`string.${word("sub byte")}("abcdefgh", ${long}, ${long})`,
  lua`string.find("abcdefgh", "[c-f]", ${long})`,
  lua`string.rep(${one(text, "nil")}, ${one(small, word("2^31 2^32+2 -2^40 nil"))})`,
  lua`math.${word("floor ceil abs modf frexp")}(${number}), math.sqrt(${positive})`,
  lua`math.${word("min max fmod")}(${long}, ${word("7 -1e12 2^40")}), math.ldexp(${number}, ${small})`,
  lua`string.format("%.10g", math.${word("exp log log10 sin cos tan atan")}(${word("0.5 1 2 100")}))`,
  lua`math.randomseed(${long}), math.random(), math.random(${one(list(small, 3), timestamp)})`,
  lua`bit.${word("band bor bxor")}(${list(long, 3, 1)}), bit.${word("tobit bnot bswap tohex")}(${long})`,
  lua`bit.${word("lshift rshift arshift rol ror")}(${long}, ${small})`,
  lua`${timestamp} * 0x1000 + bit.band(${long}, 0xfff)`,
  struct,
  struct,
  lua`struct.unpack("${word("> <")}${word("i8 I8 l L i5 I7 i2 i4 I4")}", ${bytes.map(quote)} .. "12345", ${word("nil 1 2 0")})`,
  lua`cjson.encode(${data})`,
  lua`cjson.decode(cjson.encode(${data}))`,
  lua`cjson.decode(${digits.map(quote)})`,
  lua`cmsgpack.pack(${list(data, 2)})`,
  lua`cmsgpack.pack({1, unpack({${number}}, 1, ${word("1 2")})}, {[2^70] = 1}, {2^63, string.byte(("x"):rep(20), 1, ${word("14 15")})})`,
  lua`cmsgpack.unpack(cmsgpack.pack(${data}))`,
  lua`redis.sha1hex(${list(anything, 2)})`,
);

const key = word("KEYS[1] KEYS[2] 'undeclared'");
const argument = one(number, long, text);
const read = one(
  lua`"${word("get hgetall llen type strlen zcard exists")}", ${key}`,
  lua`"lrange", ${key}, ${small}, ${one(small, timestamp)}`,
  lua`"mget", ${list(key, 3)}`,
  lua`"zrangebyscore", ${key}, ${long}, "+inf"`,
  lua`"echo", ${one(argument, anything)}`,
  lua`"select", ${word("0 99 'x'")}`,
  word("'nonsense' 'get' 'multi' 'ping' 5"),
  "",
);
const write = one(
  lua`"${word("set append incrby rpush")}", ${key}, ${argument}`,
  lua`"hset", ${key}, "field", ${argument}`,
  lua`"zadd", ${key}, ${long}, ${long}`,
  lua`"${word("del lpop")}", ${key}`,
);

const failure = one(
  lua`error(${oneLine.map(quote)}, ${word("nil 0 1")})`,
  lua`error(${word("nil 42 true 1700000000123456")})`,
  lua`error({err = ${oneLine.map(quote)}})`,
  lua`error(redis.error_reply(${oneLine.map(quote)}))`,
  lua`error(redis.pcall("incrby", "key", "x"))`,
  lua`assert(${word("false nil")}, ${oneLine.map(quote)})`,
  lua`redis.call(${read})`,
  lua`redis.${word("setresp log")}(${list(word("2 9 'x'"), 2)})`,
  lua`string.format("%d", ${word("nil {} 'x'")})`,
  word("missing() tostring(missing) tostring(nil+1) tostring({}..'') tostring(#5) ARGV.x.y() cjson.decode('{')"),
);

const protectedCall = one(
  lua`pcall(function() ${failure} end)`,
  lua`xpcall(function() ${failure} end, function(e) return type(e) == "table" and {e.err} or e end)`,
  lua`(coroutine.resume(coroutine.create(function() ${failure} end)))`,
  lua`pcall(redis.call, ${read})`,
);

/** In Redis, some of these last until SCRIPT FLUSH. */
const sideEffect = one(
  lua`cjson.${word("encode_number_precision encode_max_depth decode_max_depth")}(${word("1 3")})`,
  lua`cjson.${word("encode_sparse_array encode_invalid_numbers decode_invalid_numbers")}(${word("true false")})`,
  lua`rawset(${word("_G string math redis cjson struct KEYS")}, "format", 1) and 1`,
  lua`setmetatable(${word("_G string redis ARGV")}, {}) and 1`,
  lua`(function() ${word("leak string.rep redis.call cjson.encode")} = 1 end)()`,
  "redis.setresp(3)",
);

/** Shows values exactly, which a reply would not: it truncates numbers, and ends a list at nil. */
const SHOW = `local function show(value)
  if type(value) == "number" then return value ~= value and "nan" or string.format("%.17g", value) end
  if type(value) ~= "table" then return type(value) == "string" and value or {type(value), value == true} end
  local shown = {}
  for key, each in pairs(value) do
    if key ~= "ignore_error_stats_update" then shown[#shown + 1] = {tostring(key), show(each)} end
  end
  table.sort(shown, function(a, b) return a[1] < b[1] end)
  return shown
end
local results = {}
local function try(action) results[#results + 1] = show({pcall(action)}) end`.replace(/\n\s*/g, " ");

const call = lua`redis.${word("call pcall")}(${one(read, write, write)})`;
const step = lua`try(function() return {${one(computation, computation, computation, call, protectedCall, sideEffect)}} end)`;
const steps = fc
  .array(step, { minLength: 1, maxLength: 8 })
  .map((each) => [SHOW, ...each, "return results"].join("\n"));

const script = one(
  steps,
  steps,
  steps,
  lua`${one("", "", "redis.setresp(3)")} return ${reply}`,
  lua`${one("", "#!lua\n", "#!lua flags=no-writes\n", "-- return redis.call(\n\n")}return redis.${word("call pcall")}(${read})`,
  fc.tuple(failure, fc.nat(3)).map(([code, line]) => `local function f()${"\n".repeat(line)} ${code} end\nf()`),
  one(
    "if",
    "return return",
    "return 'a",
    "x = = 1",
    "end)(",
    "return ...",
    "#!js\nreturn 1",
    "return [[return redis.call()]]",
  ),
);

/** Commands, as lists of binary strings. */
export const programs: Arbitrary<readonly (readonly string[])[]> = fc.array(
  fc
    .tuple(script, word("7 1700000000123 -4294967297"), bytes)
    .map(([code, ...argv]) => ["EVAL", code, "2", "a", "b", ...argv]),
  { minLength: 1, maxLength: 6 },
);

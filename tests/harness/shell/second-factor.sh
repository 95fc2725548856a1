# shellcheck shell=bash
# What the tests of second factors share. Their codes come from oathtool.
. "$(dirname "${BASH_SOURCE[0]}")/family.sh"
demand oathtool

# on NUMBER COMMAND...: runs it against that node.
on() { KEPLER_URL=http://127.0.0.1:300$1 "${@:2}"; }

# code USER [SECONDS]: what their app shows so much later. The default gives the code after the one that `enrol` used.
code() { oathtool --totp --base32 --now "@$((EPOCHSECONDS + ${2:-30}))" "$(<"$1.seed")"; }

# recovery USER NUMBER
recovery() { sed -n "$2p" "$1.recovery"; }

# as USER COMMAND...: runs it with the device key in USER.key.
as() { by "$(<"$1.key")" "${@:2}"; }

# proof CODE: a body with the code and PASSWORD.
proof() { jq --null-input --arg otp "$1" '{password: (env.PASSWORD // "correct horse"), $otp}'; }

# turn_on USER CODE
turn_on() { as "$1" api POST second-factor/enable "$(proof "$2" | jq --arg secret "$(<"$1.seed")" '. + {$secret}')"; }

# turn_off USER CODE
turn_off() { as "$1" api POST second-factor/disable "$(proof "$2")"; }

# enrol USER FLAG...: turns their second factor on. It adds the user first, unless there is a USER.key.
enrol() {
  [ -e "$1.key" ] || new_member "$@" >"$1.key"
  as "$1" api POST second-factor/seed | jq --raw-output .secret >"$1.seed"
  turn_on "$1" "$(code "$1" 0)" | jq --raw-output '.codes[]' >"$1.recovery"
}

# sign_in USER [CODE]: with PASSWORD, and with the welcome code in WELCOME if that is set.
sign_in() {
  jq --null-input --arg user "$1" --arg otp "${2:-}" '{$user, password: (env.PASSWORD // "correct horse"), code: env.WELCOME}
    | if $otp == "" then . else {session: ., $otp} end' |
    curl --fail-with-body --silent --json @- "$KEPLER_URL/v1/sessions${2:+/second-factor}"
}

# welcome USER: prints a new welcome code.
welcome() { api POST welcomes "{\"user\": \"$1\"}" | jq --raw-output .code; }

back_up() {
  cheap_repository usb/repo
  kepler backup add usb "n1:$work/usb/repo" --password-file password >/dev/null
  kepler backup run usb --wait
}

restore() { kepler backup restore "n1:$work/usb/repo" --password-file password >/dev/null; }

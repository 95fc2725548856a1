#!/usr/bin/env bash
# OpenTofu keeps its state and its lock file in a bucket. The skip_ settings keep it from asking AWS's other services.
# shellcheck source=tests/scenarios/s3/lib.sh
. "$(dirname "$0")/lib.sh"
export AWS_ENDPOINT_URL=${endpoints[0]}

aws s3 mb s3://state
cat > main.tf <<END
terraform {
  backend "s3" {
    bucket                      = "state"
    key                         = "main.tfstate"
    endpoints                   = { s3 = "${endpoints[0]/127.0.0.1/localhost}" }
    use_lockfile                = true
    skip_credentials_validation = true
    skip_requesting_account_id  = true
  }
}
resource "terraform_data" "one" {
  input = "kept"
  provisioner "local-exec" {
    command = "aws s3 ls s3://state/main.tfstate.tflock && ! tofu plan -no-color 2> refused"
  }
}
END
# It addresses the bucket as state.localhost, which not every system resolves. The hosts file changes for it alone.
{ cat /etc/hosts; echo '127.0.0.1 state.localhost'; } > hosts
unshare --map-root-user --mount sh -ec 'mount --bind hosts /etc/hosts; tofu init -input=false; tofu apply -auto-approve'
grep 'state lock' refused
aws s3 cp s3://state/main.tfstate - | grep kept
test "$(aws s3 ls s3://state | wc -l)" = 1

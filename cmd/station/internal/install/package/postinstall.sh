#!/bin/sh
# Runs after the .deb or .rpm package is installed or upgraded. It restarts a running service, but never starts one.
set -e

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  systemctl try-restart station.service
fi
if [ ! -e /var/lib/station/station.hcl ]; then
  echo 'To set up this machine as a server, run "sudo station install NAME" with its host name.'
fi

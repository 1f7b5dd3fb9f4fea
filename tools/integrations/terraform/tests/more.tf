# tests/e2e/integrations/terraform-test adds this to the configuration of the guide.

variable "old_size" {
  type    = number
  default = 8388608
}

variable "old_copies" {
  type    = number
  default = null
}

variable "old_source" {
  type    = string
  default = null
}

resource "levee_volume" "copy" {
  name    = "copy"
  source  = levee_snapshot.empty.id
  size    = levee_snapshot.empty.size
  encrypt = true
  # The plan knows of these labels only that they are not null.
  labels = levee_snapshot.empty.size > 4096 ? { large = "yes" } : {}
}

resource "levee_volume" "single" {
  name      = "single"
  size      = 4096
  copies    = 1
  labels    = {}
  protected = false
}

import {
  to = levee_volume.old
  id = "old"
}

resource "levee_volume" "old" {
  name      = "old"
  size      = var.old_size
  source    = var.old_source
  copies    = var.old_copies
  labels    = { kept = "yes" }
  protected = true
}

import {
  to = levee_snapshot.first
  id = "old@first"
}

resource "levee_snapshot" "first" {
  volume = levee_volume.old.name
  name   = "first"
}

import {
  to = levee_volume.clone
  id = "clone"
}

# It is kept although `source` is missing.
resource "levee_volume" "clone" {
  name = "clone"
  size = 8388608
}

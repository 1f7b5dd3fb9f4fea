"""The OpenTofu and Terraform provider for Levee."""
